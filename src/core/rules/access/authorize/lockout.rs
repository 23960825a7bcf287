//! Explains why the ACLs lock a broker out, with the command that ends the lockout.

use super::{AclOperation, AclResource, MatchingRule, RequestAuthorizer};
use crate::base::text::escaping::{escape_line, quote_shell_argument};
use crate::image::acls::LITERAL;
use crate::observations::explanation::Explanation;
use crate::rules::access::acls::{ALL, ReadableAcl};

impl RequestAuthorizer<'_> {
    /// Whether the caller has ClusterAction. Nothing is logged or counted.
    pub(crate) fn may_act_as_broker(&self) -> bool {
        self.allows_everything() || self.cluster_action_rule().is_allowed()
    }

    fn cluster_action_rule(&self) -> MatchingRule<'_> {
        self.find_rule(
            AclOperation::ClusterAction,
            AclResource::Cluster,
            self.entries_about(AclResource::Cluster),
        )
    }

    /// Why the caller may not act as a broker, and the remedy at the controller with this address; `None` if it may. Nothing is
    /// logged or counted.
    pub(crate) fn explain_lockout(&self, controller: &str) -> Option<Explanation> {
        if self.allows_everything() {
            return None;
        }
        let principal = &self.caller.principal;
        let (cause, options) = match self.cluster_action_rule() {
            rule if rule.is_allowed() => return None,
            MatchingRule::Entry(entry) => (
                format!("The ACL \"{}\" locks out its user {principal}", ReadableAcl(entry)),
                format!(
                    "--remove --force --deny-principal {} --deny-host {} --operation {}{}",
                    quote_shell_argument(&entry.principal),
                    quote_shell_argument(&entry.host),
                    if entry.operation == ALL { "All" } else { "ClusterAction" },
                    if entry.pattern_type == LITERAL {
                        ""
                    } else {
                        " --resource-pattern-type prefixed"
                    }
                ),
            ),
            _ => (
                format!(
                    "Its user {principal} is not in super.users, and no ACL allows it ClusterAction"
                ),
                format!(
                    "--add --allow-principal {} --operation ClusterAction",
                    quote_shell_argument(principal)
                ),
            ),
        };
        let controller = quote_shell_argument(controller);
        let command =
            format!("kafka-acls.sh --bootstrap-controller {controller} {options} --cluster");
        let (cause, command) = (escape_line(&cause), escape_line(&command).into_owned());
        let text = format!(
            "{cause}. If it is a broker of this cluster, run `{command}`, with the login of a super user as --command-config. \
             Then start the broker."
        );
        Some(Explanation { text, command: Some(command) })
    }
}
