//! What each field of a rule can read, and which fields render as in 0.5.0.
//!
//! A replayed event must get the identity that it had under any earlier release, or it would be sent again. So corrections
//! to operators, escaping and the choice of a language never apply to the fields that make up this identity.

use std::sync::Arc;

use minijinja::value::Object;
use minijinja::{State, Value};

use super::event::Variables;
use nuncio_domain::message::unsubscribe::{MARKER, neutralize};

/// The fields that decide whether two events make the same message.
const IDENTITY_FIELDS: [&str; 10] = [
    "when",
    "data",
    "language",
    "key",
    "occurred_at",
    "to",
    "cc",
    "bcc",
    "stream",
    "seq",
];

/// `vars` change with a deployment. If a key depended on them, replays would be sent again.
const FIELDS_WITHOUT_VARS: [&str; 4] = ["key", "occurred_at", "data", "language"];

/// The variable by which filters recognize an identity field, also in included files. No template can spell it.
const IS_IDENTITY: &str = "is identity";

/// The rules for one field, which also apply to the files that it includes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Scope {
    pub is_identity: bool,
    pub has_vars: bool,
    pub has_unsubscribe_url: bool,
}

impl Scope {
    /// The scope of the field that the template with this name renders.
    pub fn of(template: &str) -> Self {
        let field = field(template);
        Self {
            is_identity: IDENTITY_FIELDS.contains(&field),
            has_vars: !FIELDS_WITHOUT_VARS.contains(&field),
            has_unsubscribe_url: ["text", "html"].contains(&field),
        }
    }

    /// The context for rendering. `variables` holds [`Variables`].
    pub fn context(self, variables: &Value) -> Value {
        match variables.downcast_object::<Variables>() {
            Some(variables) => Value::from_object(ScopedVariables(self, variables)),
            None => variables.clone(),
        }
    }

    /// Leaves the unsubscribe marker only where `unsubscribe_url` was printed. Otherwise a comment in the event could put
    /// the recipient's link into a foreign URL.
    pub fn finish(self, text: &str, variables: &Value) -> String {
        if !self.has_unsubscribe_url {
            return text.to_owned();
        }
        // Intake omits U+0000, which would join the halves of a marker.
        let text = neutralize(&text.replace('\0', ""));
        let variables = variables.downcast_object_ref::<Variables>();
        match variables.and_then(|it| it.link_placeholder.get()) {
            Some(placeholder) => text.replace(placeholder, MARKER),
            None => text,
        }
    }
}

/// The field of a template: `to` for `nuncio.toml:9 (channels.sms.rules[1].to.2)`, and `html` for `paid.de.html`.
pub(super) fn field(template: &str) -> &str {
    let Some(location) = template.strip_suffix(')') else {
        return match template.rsplit('.').next() {
            Some("html") => "html",
            _ if template.ends_with(".subject.txt") => "subject",
            _ => "text",
        };
    };
    let rule = location.split_once(".rules[").unwrap_or_default().1;
    let path = rule.split_once("].").unwrap_or_default().1;
    path.split('.').next().unwrap_or_default()
}

/// Whether the field that is being rendered is part of a message's identity.
pub(super) fn is_identity(state: &State) -> bool {
    state.lookup(IS_IDENTITY).is_some()
}

#[derive(Debug)]
struct ScopedVariables(Scope, Arc<Variables>);

impl Object for ScopedVariables {
    fn get_value(self: &Arc<Self>, name: &Value) -> Option<Value> {
        let Self(scope, variables) = &**self;
        match name.as_str()? {
            IS_IDENTITY => scope.is_identity.then(|| true.into()),
            "language" if scope.is_identity => variables.identity_language.clone(),
            "data" if !scope.is_identity && variables.corrected_data.is_some() => {
                variables.corrected_data.clone()
            }
            "vars" if scope.has_vars => variables.vars.clone(),
            "unsubscribe_url" if scope.has_unsubscribe_url => {
                Some(variables.link_placeholder().into())
            }
            _ => variables.get_value(name),
        }
    }
}
