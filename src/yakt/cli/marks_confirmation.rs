//! The option with which `yakt export`, `yakt hand-back` and `yakt migrate-in-place` leave marked partitions to Kafka.

use clap::Args;

use yakt_core::base::text::normalization::trim;
use yakt_core::rules::elections::marked_partitions::CONFIRMATION_VARIABLE;

#[derive(Debug, Args)]
pub(super) struct MarksConfirmation {
    /// Migrate to Kafka's controllers although partitions have not recovered from an outage, or moves run during
    /// a hand-back: the code printed below the warnings. By default the value of YAKT_CONFIRM_MARKS.
    #[arg(long, value_name = "CODE")]
    confirm: Option<String>,
}

impl MarksConfirmation {
    /// The code of the option, or else of the variable. An empty one counts as not given.
    pub(super) fn code(&self) -> Option<String> {
        let code = self.confirm.clone().or_else(|| std::env::var(CONFIRMATION_VARIABLE).ok())?;
        Some(trim(&code).to_owned()).filter(|code| !code.is_empty())
    }
}
