//! DescribeLogDirs (35): the response of a broker without log directories.

use kafka_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};

use crate::api::ReadRequest;
use crate::rules::ReadContext;

impl ReadRequest for DescribeLogDirsRequest {
    /// No error and no directory: the metadata directory holds no topic that can be requested.
    fn answer(&self, _view: &ReadContext<'_>) -> DescribeLogDirsResponse {
        DescribeLogDirsResponse::default()
    }
}
