//! The schema of the only response that a controller reads from brokers.

use super::MessageSchema;
use super::field_constructors::*;
use crate::ids::ApiKey;

/// The response of DescribeLogDirs, version 4.
#[rustfmt::skip]
pub static LOG_DIRS_RESPONSE: MessageSchema = MessageSchema::of(ApiKey::DescribeLogDirs, 2, &[
    int32("throttle_time_ms"), int16("error_code"),
    structs("results", &[
        int16("error_code"), string("log_dir"),
        structs("topics", &[
            string("name"),
            structs("partitions", &[
                int32("partition_index"), int64("partition_size"), int64("offset_lag"), boolean("is_future_key"),
            ]),
        ]),
        int64("total_bytes"), int64("usable_bytes"),
    ]),
]);
