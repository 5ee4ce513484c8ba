//! `--by`, for commands that record who ran them. Doc comments on these structs would become the commands' help.

use clap::Args;

use nuncio_ops::{OpsError, operator};

// For decisions, which need a name.
#[derive(Args, Clone, Debug, Default)]
#[group(skip)]
pub(super) struct OperatorArg {
    /// Your name. [default: your login name]
    #[arg(long, value_name = "NAME", env = "USER", hide_env = true, value_parser = operator::name)]
    #[arg(default_value = operator::login(), hide_default_value = true, required = operator::login().is_none())]
    pub by: String,
}

// For recovery, which must also run without one.
#[derive(Args, Clone, Debug, Default)]
#[group(skip)]
pub(super) struct OptionalOperatorArg {
    /// Your name, for the audit log. [default: your login name]
    #[arg(long, value_name = "NAME", value_parser = operator::name)]
    by: Option<String>,
}

impl OptionalOperatorArg {
    pub fn name(&self) -> String {
        operator::name_or_unknown(self.by.as_deref())
    }
}

// For commands that need one only to show personal data.
#[derive(Args, Clone, Debug, Default)]
#[group(skip)]
pub(super) struct ViewerArg {
    /// Your name, which is recorded if personal data is shown. [default: your login name]
    #[arg(long, value_name = "NAME", env = "USER", hide_env = true)]
    #[arg(default_value = operator::login(), hide_default_value = true)]
    by: Option<String>,
}

impl ViewerArg {
    /// The name to record for `flag`. Clap cannot validate it: `$USER` is irrelevant without that flag.
    pub fn name(&self, flag: &str) -> Result<String, OpsError> {
        operator::name(self.by.as_deref().unwrap_or_default()).map_err(|error| {
            OpsError::Usage(format!(
                "{flag} needs --by NAME, since the history records who saw it: the name {error}"
            ))
        })
    }
}
