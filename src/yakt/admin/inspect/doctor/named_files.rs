//! The files that a node reads only when it needs them. It starts without them, unlike without its certificates.

use std::collections::BTreeSet;
use std::path::PathBuf;

use super::Findings;
use yakt_core::base::files::read_small_file;
use yakt_core::settings::Settings;
use yakt_core::settings::sasl::OutboundLogin;
use yakt_core::settings::sasl::oauth::OauthEndpoint;
use yakt_core::settings::sasl::oauth_client::OauthClientAuth;

/// Each such file with the key that names it.
pub(super) fn files_read_later(settings: &Settings) -> BTreeSet<(&'static str, PathBuf)> {
    let mut files = BTreeSet::new();
    if let Some(file) = &settings.yakt_moves_client_config {
        files.insert(("yakt.moves.client.config", file.clone()));
    }
    for sasl in settings.listener_security.values().filter_map(|keys| keys.sasl.as_ref()) {
        if let Some(OauthEndpoint::File(file)) = sasl.oauth().map(|it| &it.jwks_endpoint_url) {
            files.insert(("sasl.oauthbearer.jwks.endpoint.url", file.clone()));
        }
        let Some(OutboundLogin::Token(login)) = &sasl.outbound else { continue };
        if let OauthEndpoint::File(file) = &login.token_endpoint_url {
            files.insert(("sasl.oauthbearer.token.endpoint.url", file.clone()));
        }
        if let OauthClientAuth::Assertion { file, .. } | OauthClientAuth::Exchange(file) =
            &login.proof
        {
            files.insert(("sasl.oauthbearer.assertion.file", file.clone()));
        }
    }
    files
}

/// Another program may still create such a file, so its absence is not an error.
pub(super) fn check_files(findings: &mut Findings, settings: &Settings) {
    for (key, file) in files_read_later(settings) {
        if let Err(error) = read_small_file(&file) {
            findings.add_warning("file", format!("{key}: cannot read {}: {error}", file.display()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_missing_file_is_named_with_its_key() {
        let oauth = "listener.name.controller.oauthbearer.sasl";
        let package = "org.apache.kafka.common.security.oauthbearer";
        let text = format!(
            "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT
             sasl.enabled.mechanisms=OAUTHBEARER
             sasl.mechanism.controller.protocol=OAUTHBEARER
             {oauth}.jaas.config={package}.OAuthBearerLoginModule required;
             {oauth}.login.callback.handler.class={package}.OAuthBearerLoginCallbackHandler
             {oauth}.server.callback.handler.class={package}.OAuthBearerValidatorCallbackHandler
             sasl.oauthbearer.expected.issuer=a
             sasl.oauthbearer.expected.audience=b
             sasl.oauthbearer.jwks.endpoint.url=file:/missing/keys
             sasl.oauthbearer.token.endpoint.url=file:/missing/token
             yakt.moves.client.config=/missing/client"
        );
        let properties = yakt_core::settings::parse_properties(text.as_bytes()).unwrap();
        let mut findings = Findings::default();
        check_files(&mut findings, &Settings::from_given(properties).unwrap());
        let texts = findings.0.iter().map(|finding| finding.text.rsplit_once(": ").unwrap().0);
        let expected = [
            "sasl.oauthbearer.jwks.endpoint.url: cannot read /missing/keys",
            "sasl.oauthbearer.token.endpoint.url: cannot read /missing/token",
            "yakt.moves.client.config: cannot read /missing/client",
        ];
        assert_eq!(texts.collect::<Vec<_>>(), expected);
    }
}
