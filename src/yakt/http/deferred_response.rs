//! Lets a handler wait outside the middleware of its route.
//!
//! The futures of the middleware and of the extractors take some 15 kB for each request. A poll waits
//! for up to a minute, and needs none of them. So its handler returns a placeholder with the rest of
//! its work, and the outermost layer of the router awaits that.

use std::sync::{Arc, Mutex};

use axum::Extension;
use axum::response::{IntoResponse, Response};
use futures::FutureExt;

use crate::controller::BoxedFuture;
use yakt_core::base::locks::lock;

/// The extension of a placeholder. Extensions have to be `Clone` and `Sync`.
#[derive(Clone)]
struct PendingResponse(Arc<Mutex<Option<BoxedFuture<Response>>>>);

/// A placeholder for this response. Middleware can change the response only through [`map`].
pub(super) fn defer(response: impl Future<Output: IntoResponse> + Send + 'static) -> Response {
    let response = Box::pin(response.map(IntoResponse::into_response));
    Extension(PendingResponse(Arc::new(Mutex::new(Some(response))))).into_response()
}

/// Changes a response at once, or as soon as it replaces this placeholder.
pub(super) fn map(
    mut response: Response,
    change: impl FnOnce(Response) -> Response + Send + 'static,
) -> Response {
    match take_pending(&mut response) {
        Some(pending_response) => defer(pending_response.map(change)),
        None => change(response),
    }
}

/// The response itself, or the one for which it is a placeholder.
pub(super) fn resolve(mut response: Response) -> impl Future<Output = Response> {
    match take_pending(&mut response) {
        Some(pending_response) => pending_response.left_future(),
        None => std::future::ready(response).right_future(),
    }
}

fn take_pending(response: &mut Response) -> Option<BoxedFuture<Response>> {
    lock(&response.extensions_mut().remove::<PendingResponse>()?.0).take()
}
