//! SaslHandshake and SaslAuthenticate on a listener without SASL: both return an error
//! (`ControllerApis.handleSaslHandshakeRequest`, 4.3.1).

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};

use crate::api::ReadRequest;
use crate::rules::ReadContext;

const CODE: ResponseError = ResponseError::IllegalSaslState;

impl ReadRequest for SaslHandshakeRequest {
    fn answer(&self, _: &ReadContext<'_>) -> SaslHandshakeResponse {
        SaslHandshakeResponse::default().with_error_code(CODE.code())
    }
}

impl ReadRequest for SaslAuthenticateRequest {
    fn answer(&self, _: &ReadContext<'_>) -> SaslAuthenticateResponse {
        let text = "SaslAuthenticate request received after successful authentication";
        SaslAuthenticateResponse::default()
            .with_error_code(CODE.code())
            .with_error_message(Some(text.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::testing::respond_with_empty_image;

    #[test]
    fn sasl_requests_get_illegal_sasl_state() {
        assert_eq!(respond_with_empty_image(&SaslHandshakeRequest::default(), 1).error_code, 34);
        for version in 0..=2 {
            let response = respond_with_empty_image(&SaslAuthenticateRequest::default(), version);
            assert_eq!(response.error_code, 34);
            assert!(response.error_message.is_some_and(|text| text.contains("successful")));
        }
    }
}
