//! The message for a caller that lacks the permission for a whole request. Usually it is a broker or
//! controller that is missing in `super.users`.

use kafka_protocol::error::ResponseError;

use super::{AclOperation, Caller};
use crate::base::refusal::Refusal;
use crate::rules::access::acls::operation_name;
use crate::settings::Settings;

/// The refusal of a whole request.
pub(super) fn authorization_refusal(
    settings: &Settings,
    caller: &Caller,
    operation: AclOperation,
) -> Refusal {
    let principal = &caller.principal;
    let mut text = format!("{principal} may not {} the cluster.", operation_name(operation as i8));
    if operation == AclOperation::ClusterAction {
        text = format!(
            "{principal} may not act as a broker or a controller. If it is one, add {principal} to super.users of all \
             brokers and controllers."
        );
        if let Some(similar) =
            settings.super_users.iter().find(|user| is_same_subject(user, principal))
        {
            text += &format!(" There is {similar}, but order, blanks and letter case count.");
        }
    }
    Refusal::new(ResponseError::ClusterAuthorizationFailed, text)
}

/// Whether both are the same subject of a certificate in different notations.
fn is_same_subject(entry: &str, principal: &str) -> bool {
    let parts = |name: &str| {
        let name = name.split_once(':').map_or(name, |(_, name)| name).to_lowercase();
        let mut parts: Vec<String> = name.split(',').map(|part| part.trim().to_owned()).collect();
        parts.sort();
        parts
    };
    entry != principal && parts(entry) == parts(principal)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn denial_suggests_super_users_entry() {
        let text = |principal: &str| {
            let mut settings = Settings::default();
            settings.super_users.insert("User:OU=ops, CN=b1".to_owned());
            let caller = Caller { principal: principal.into(), ..Caller::internal() };
            authorization_refusal(&settings, &caller, AclOperation::ClusterAction).text.into_owned()
        };
        let message = text("User:CN=b1,OU=ops");
        assert!(message.contains("add User:CN=b1,OU=ops to super.users"), "{message}");
        assert!(message.contains("There is User:OU=ops, CN=b1, but order"), "{message}");
        assert!(!text("User:CN=b2,OU=ops").contains("There is"));
    }
}
