//! Changes for `broker_mgmt` and `client_mgmt` of the original YAKt endpoints, as records by key.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;

use axum::extract::{Extension, State};
use axum::response::Response;
use bytes::Bytes;
use futures::future::Either;

use crate::http::NodeContext;
use crate::http::auth::reader_rights::{ChangeReader, ReaderRights};
use crate::http::auth::visible_changes::SELECTED_ITEMS_MAX;
use crate::http::extractors::{JsonObject, LenientFields, require_field};
use crate::http::held_responses::{HeldPiece, wait_for_memory};
use crate::http::legacy::record_json::{self, KeyedRecordJson};
use crate::http::query_parameters::{Parameter, ParameterKind};
use crate::http::query_warnings::QueryWarnings;
use crate::http::response;
use crate::http::response::{BodyStream, HttpError, end_stamp};
use crate::http::v1::deltas::cursor::{
    ClientCursor, CursorWriter, DeltaPosition, set_cursor_header,
};
use crate::http::v1::deltas::json_cache::JsonCache;
use crate::http::v1::deltas::poll_scheduler::{
    PollScheduler, SHORT_SEARCH_MAX, SHORT_SELECTION_MAX,
};
use crate::http::v1::deltas::{
    DeltaCursor, Since, cursor_from_offset, cursor_from_time, write_json,
};
use crate::system::response_memory::SMALL_RESPONSE_BYTES_MAX;
use yakt_core::base::ids::Millis;
use yakt_core::image::{
    ChangedObject, DeletedObject, Image, ObjectChange, ObjectKinds, SelectedChanges,
};

/// A caller that is further behind the newest change gets the full state.
const LAG_MAX_MS: Millis = 10 * 60 * 1000;

/// The fields in the body of both routes.
pub(in crate::http) const CURSOR: &[Parameter] = &[
    Parameter {
        name: "offset",
        description: "The header YAKt-Cursor of the last response; 0: the full state.",
        kind: ParameterKind::Schema(r#"{"type": ["integer", "string"]}"#),
    },
    Parameter {
        name: "timestamp",
        description: "A time in place of an offset: seconds since 1970, or the header YAKt-Time of the last response.",
        kind: ParameterKind::Schema(r#"{"type": ["number", "string"]}"#),
    },
];

/// `POST broker_mgmt`.
pub(in crate::http) async fn post_broker_mgmt(
    State(context): State<Arc<NodeContext>>,
    Extension(scheduler): Extension<PollScheduler>,
    Extension(warnings): Extension<QueryWarnings>,
    reader: ChangeReader,
    JsonObject(body): JsonObject,
) -> Result<Response, HttpError> {
    let cursor = parse_cursor(&context, &reader, &body, &warnings).await?;
    let small_kinds = ObjectKinds::BROKER | ObjectKinds::PRODUCER_IDS;
    answer_poll(&context, &scheduler, &reader, cursor, small_kinds, |_| true).await
}

/// `POST client_mgmt`.
pub(in crate::http) async fn post_client_mgmt(
    State(context): State<Arc<NodeContext>>,
    Extension(scheduler): Extension<PollScheduler>,
    Extension(warnings): Extension<QueryWarnings>,
    reader: ChangeReader,
    JsonObject(body): JsonObject,
) -> Result<Response, HttpError> {
    let cursor = parse_cursor(&context, &reader, &body, &warnings).await?;
    let for_clients = |key: &str| !key.starts_with("RegistrationChangeBrokerRecord:");
    answer_poll(&context, &scheduler, &reader, cursor, ObjectKinds::BROKER, for_clients).await
}

async fn parse_cursor(
    context: &NodeContext,
    reader: &ChangeReader,
    body: &LenientFields,
    warnings: &QueryWarnings,
) -> Result<DeltaCursor, HttpError> {
    let text = body.get_text("offset").ok().flatten();
    let cursor = match text.as_deref().and_then(ClientCursor::parse) {
        Some(cursor) => Some(cursor),
        None => body.get_number("offset")?.map(ClientCursor::from_number),
    };
    if let Some(cursor) = cursor {
        return cursor_from_offset(context, reader, cursor, warnings).await;
    }
    let time = require_field("timestamp", body.get_seconds_as_ms("timestamp")?)?;
    cursor_from_time(context, "timestamp", time, warnings).await
}

/// [`changed_records_by_key`] of the current state, in the poll's turn and with the cursors of the response.
async fn answer_poll(
    context: &NodeContext,
    scheduler: &PollScheduler,
    reader: &ChangeReader,
    cursor: DeltaCursor,
    small_kinds: ObjectKinds,
    is_selected: fn(&str) -> bool,
) -> Result<Response, HttpError> {
    scheduler.turns().wait_for_turn().await;
    let state = context.current_state();
    let (image, now) = (state.image.clone(), context.clock.now());
    let rights = reader.rights(&state)?;
    let cursors = CursorWriter::new(&state).with_rights_tag(rights.tag());
    let mut response =
        changed_records_by_key(scheduler, image, rights, now, cursor, small_kinds, is_selected)
            .await?;
    let end = state.image.end_offset();
    set_cursor_header(&mut response, &cursors.text(DeltaPosition::at_offset(end), end));
    Ok(response)
}

/// The response, with records by key: topics, partitions, and the requested ones of the `small_kinds` kinds.
pub(crate) async fn changed_records_by_key(
    scheduler: &PollScheduler,
    image: Image,
    rights: ReaderRights,
    now: Millis,
    cursor: DeltaCursor,
    small_kinds: ObjectKinds,
    is_selected: fn(&str) -> bool,
) -> Result<Response, HttpError> {
    let mut start_position = Since::new(&image, cursor)?;
    if let (DeltaCursor::Time(time), false) = (cursor, start_position.is_full_state)
        && is_too_far_behind(&image, start_position, small_kinds | large_object_kinds(), time, now)
    {
        start_position = Since::FULL;
    }
    if small_kinds.has(ObjectKinds::PRODUCER_IDS)
        && image.producer_blocks_replaced_since(start_position.after_offset).is_none()
    {
        start_position = Since::FULL;
    }
    let is_short = start_position
        .deleted_objects(&image, large_object_kinds())
        .nth(SHORT_SEARCH_MAX)
        .is_none()
        && (!rights.depends_on_acls()
            || image.has_few_changes_since(
                start_position.after_offset,
                ObjectKinds::ACL,
                SHORT_SEARCH_MAX,
            ));
    let search = |image: Image, rights: ReaderRights| {
        scheduler.run_search(is_short, move || {
            let start_position = start_position.for_reader(&image, &rights);
            let entries = sorted_records(&image, &rights, start_position, small_kinds, is_selected);
            (entries, start_position, image, rights)
        })
    };
    let (mut sorted_entries, start_position, mut image, mut rights) = search(image, rights).await?;
    let mut held_piece = None;
    if is_large(&sorted_entries) {
        let bytes = sorted_entries.len();
        let memory = match scheduler.memory().try_reserve(bytes) {
            Some(memory) => memory,
            None => {
                drop(sorted_entries);
                let memory = wait_for_memory(scheduler.memory(), bytes).await?;
                (sorted_entries, _, image, rights) = search(image, rights).await?;
                memory
            }
        };
        sorted_entries = memory.hold(sorted_entries);
        held_piece = Some(HeldPiece(memory));
    }
    let selection = select_changes(scheduler, &image, &rights, start_position).await?;
    let stamp = end_stamp(&image);
    let cache = scheduler.records_cache();
    let write = async move |body| {
        let (after_offset, kinds) = (start_position.after_offset, large_object_kinds());
        let changes: Box<dyn Iterator<Item = _> + Send> = match &selection {
            Some(it) => image.selected_changes_in_order(after_offset, kinds, None, Some(it)),
            None => Box::new(image.changed_since(after_offset, kinds)),
        };
        let mut is_visible = rights.object_filter(start_position.is_full_state);
        let changes = changes.map(move |change| Some(change).filter(&mut is_visible));
        write_records_by_key(&cache, &image, changes, sorted_entries, body).await
    };
    let mut response = response::stream_json(start_position.is_full_state, stamp, write);
    if let Some(held_piece) = held_piece {
        response.extensions_mut().insert(held_piece);
    }
    Ok(scheduler.throttle_response_body(response))
}

/// [`ReaderRights::select_changes`], on another thread if the reader has many objects.
async fn select_changes(
    scheduler: &PollScheduler,
    image: &Image,
    rights: &ReaderRights,
    Since { after_offset, .. }: Since,
) -> Result<Option<SelectedChanges>, HttpError> {
    let selection = rights.select_changes(image, after_offset, SHORT_SELECTION_MAX);
    let has_few_records = image.end_offset().abs_diff(after_offset) <= SHORT_SEARCH_MAX as u64;
    if selection.is_some() || has_few_records || rights.sees_everything() {
        return Ok(selection);
    }
    let (image, rights) = (image.clone(), rights.clone());
    let select = move || rights.select_changes(&image, after_offset, SELECTED_ITEMS_MAX);
    scheduler.run_search(false, select).await
}

/// Whether these records count towards the memory of responses.
fn is_large(sorted_entries: &Bytes) -> bool {
    sorted_entries.len() > SMALL_RESPONSE_BYTES_MAX
}

/// Whether an object of these kinds changed more than [`LAG_MAX_MS`] after the caller's time.
fn is_too_far_behind(
    image: &Image,
    since: Since,
    kinds: ObjectKinds,
    time: Millis,
    now: Millis,
) -> bool {
    let latest_allowed_time = time.saturating_add(LAG_MAX_MS);
    // If a leader's clock was wrong, the log has times in the future.
    if now <= latest_allowed_time {
        return false;
    }
    let after_offset = since.after_offset.max(image.offset_before(latest_allowed_time + 1));
    Since { after_offset, deleted_after: after_offset, ..since }
        .changes(image, kinds)
        .any(|change| change.stamp.time > latest_allowed_time)
}

/// The kinds with up to millions of objects.
fn large_object_kinds() -> ObjectKinds {
    ObjectKinds::TOPIC | ObjectKinds::PARTITION
}

/// The records that are few enough to look for repeated keys: those of the `small_kinds`, and deletions. They are encoded
/// together, so that they count as one piece of the response while a client does not read them.
fn sorted_records(
    image: &Image,
    rights: &ReaderRights,
    start_position: Since,
    small_kinds: ObjectKinds,
    is_selected: fn(&str) -> bool,
) -> Bytes {
    // Of an object that was deleted several times, the last deletion counts. One that exists again is left
    // out.
    let deletions = start_position
        .deleted_objects(image, large_object_kinds())
        .filter(|change| !is_recreated(image, change));
    let changes = image.changed_since(start_position.after_offset, small_kinds).chain(deletions);
    let changes = changes.filter(rights.object_filter(start_position.is_full_state));
    let to_records = match rights.describes_cluster() {
        true => record_json::change_records,
        false => record_json::limited_records,
    };
    let records = changes.flat_map(|change| to_records(image, &change));
    // The key of a block is its first id, so the next block of a broker does not overwrite it.
    let has_blocks = small_kinds.has(ObjectKinds::PRODUCER_IDS)
        && !start_position.is_full_state
        && rights.describes_cluster();
    let replaced_blocks = image.producer_blocks_replaced_since(start_position.after_offset);
    let replaced_blocks = replaced_blocks.filter(|_| has_blocks).into_iter().flatten();
    let records = records.chain(replaced_blocks.map(record_json::replaced_block_record));
    let records_by_key: BTreeMap<_, _> = records.filter(|(key, _)| is_selected(key)).collect();
    let mut entries = Vec::new();
    for record in records_by_key {
        if !entries.is_empty() {
            entries.push(b',');
        }
        write_entry(record, &mut entries);
    }
    entries.shrink_to_fit();
    entries.into()
}

/// Writes the response: the sorted records, then the kinds with up to millions of objects as they are found,
/// with `None` for each that is left out.
async fn write_records_by_key<'a>(
    cache: &JsonCache,
    image: &Image,
    changes: impl Iterator<Item = Option<ObjectChange<'a>>> + Send,
    sorted_entries: Bytes,
    body: BodyStream,
) {
    let mut sorted_entries = (!sorted_entries.is_empty()).then_some(sorted_entries);
    let mut prefix = Bytes::from_static(b"{");
    // A copy would not keep their reservation. The empty element that remains gets the comma behind them.
    if let Some(entries) = sorted_entries.as_mut().filter(|entries| is_large(entries)) {
        body.send(mem::take(&mut prefix)).await;
        body.send(mem::take(entries)).await;
    }
    let changes = changes.map(|change| change.map(Either::Right));
    let entries =
        sorted_entries.into_iter().map(|entries| Some(Either::Left(entries))).chain(changes);
    let write = |entry: Either<Bytes, ObjectChange<'_>>, chunk: &mut Vec<u8>| match entry {
        Either::Left(entries) => chunk.extend_from_slice(&entries),
        Either::Right(change) => cache.write(image, &change, chunk, |chunk| {
            let record = record_json::change_records(image, &change).into_iter().next();
            write_entry(record.expect("a topic or a partition has one record"), chunk);
        }),
    };
    body.write(&prefix, entries, write, b"}").await;
}

fn write_entry((key, record): KeyedRecordJson, output: &mut Vec<u8>) {
    write_json(&key, output);
    output.push(b':');
    write_json(&record, output);
}

/// Whether a topic or a partition of the same name exists now.
fn is_recreated(image: &Image, deleted_object: &ObjectChange<'_>) -> bool {
    match deleted_object.what {
        ChangedObject::Deleted(DeletedObject::Topic { name, .. }) => {
            image.topic_by_name(name).is_some()
        }
        ChangedObject::Deleted(DeletedObject::Partition { topic, partition }) => {
            let topic = image.topic_by_name(topic);
            topic.is_some_and(|topic| topic.partition(partition.index).is_some())
        }
        _ => false,
    }
}
