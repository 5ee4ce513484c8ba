//! Rules turn an application's own event into a message, which intake then decodes like any other.
//!
//! Rendering is a pure function of the event and the configuration. Errors quote templates, but never an event's values.
//!
//! It may depend on `nuncio-toml` and the crates below it. Start with [`Rules`].

pub mod advice;
mod event;
mod filters;
mod language;
mod lists;
mod objects;
mod operands;
mod recipients;
mod scope;
pub mod templates;
pub mod unused;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use minijinja::Value;
use serde_json::{Map, Value as Json};

pub use self::event::CLOUD_EVENT_PREFIXES;
pub use self::event::EventOrigin;
use self::event::Variables;
pub use self::language::normalize_language;
pub use self::objects::{ObjectList, PERSONAL_FIELDS, RenderedCopy, RenderedEntry};
use self::templates::{Expression, TemplateError, Templates};
use nuncio_domain::message::copies::DroppedRecipient;
use nuncio_domain::message::notification::Kind;
use nuncio_domain::recipient::DefaultRegion;

/// The fields by which operators and applications find a message.
const IDENTIFYING_FIELDS: [&str; 8] = [
    "key",
    "to",
    "cc",
    "bcc",
    "stream",
    "metadata",
    "send_at",
    "time_zone",
];

/// The fields that may take a list from the event.
pub const RECIPIENT_FIELDS: [&str; 3] = ["to", "cc", "bcc"];

/// The rules of one channel, in order.
pub struct Rules {
    pub rules: Vec<Rule>,
    pub templates: Templates,
    /// The headers that rules may read, in lower case.
    pub event_headers: Vec<String>,
    /// The channel's `vars`.
    pub vars: Option<Value>,
    /// The channel's kind and `default_region`, by which the entries of a list are validated.
    pub kind: Kind,
    pub region: Option<DefaultRegion>,
}

pub struct Rule {
    /// The file, line and path.
    pub location: String,
    pub when: Option<Expression>,
    /// Defines the variable `data`.
    pub data: Option<Expression>,
    pub action: RuleAction,
    /// Takes the place of the field `to`.
    pub objects: Option<ObjectList>,
    pub fields: Fields,
    /// The name of the template that gives the language.
    pub language: Option<String>,
    /// The fields that come from files, by language in lower case. The default language is empty.
    pub files: BTreeMap<String, Fields>,
}

/// What a rule does with the events that it matches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RuleAction {
    Send,
    Skip,
    /// Cancels the rule's `key`, which is its only field.
    Cancel,
}

pub type Fields = Vec<(String, FieldTemplate)>;

/// The value of a message field. Each string is rendered alone, so no value can change the structure.
pub enum FieldTemplate {
    Constant(Json),
    /// The name of a template.
    Text(String),
    List(Vec<FieldTemplate>),
    Table(Fields),
    /// `{ each = … }`: a list of recipients. Inside a list, its items are added to that.
    Each(Box<Expression>),
    /// Omitted if its content is empty, whatever its other fields read.
    Attachment {
        content: Box<FieldTemplate>,
        fields: Fields,
    },
}

/// A condition that read a missing field, and so did not match.
struct MissedCondition<'r> {
    description: &'r str,
    action: RuleAction,
}

/// Why an event makes no message.
#[derive(Debug, PartialEq, Eq)]
pub enum RuleError {
    /// The body is not one unambiguous JSON object.
    Malformed(String),
    /// With the first condition that read a missing field, or else the first rule.
    NoRule(String),
    /// The rule at this location drops it.
    Skipped(String),
    Failed {
        field: String,
        detail: String,
    },
}

/// A message as JSON.
pub struct RenderedMessage<'r> {
    /// For a list of objects, only the fields that its copies share.
    pub json: Vec<u8>,
    /// At least one for a list of objects, and otherwise none.
    pub entries: Vec<RenderedEntry>,
    /// The location of its rule.
    pub rule: &'r str,
    /// The language of the chosen files. Empty for the default.
    pub language: String,
    /// The earlier conditions that read a missing field, which may be a typo.
    pub missed: Vec<&'r str>,
    /// The location of the rule's `language`, if that read a missing field.
    pub missed_language: Option<&'r str>,
    /// The invalid entries of its lists, which `json` lacks.
    pub dropped: Vec<DroppedRecipient>,
    /// The rule cancels its key, which is the only field.
    pub cancels: bool,
    /// The rule has an `occurred_at`.
    pub has_time: bool,
}

impl Rules {
    /// Applies the first rule that matches, but sends nothing after a skip rule has read a missing field.
    /// `smtputf8`: the channel can send to non-ASCII addresses.
    pub fn render(
        &self,
        body: &[u8],
        origin: Option<&EventOrigin>,
        smtputf8: bool,
    ) -> Result<RenderedMessage<'_>, RuleError> {
        let mut missed = Vec::new();
        let (rule, mut variables) = self.select(body, origin, &mut missed)?;
        let missed_skip = missed
            .iter()
            .find(|it| it.action == RuleAction::Skip && rule.action == RuleAction::Send)
            .map(|it| it.description);
        if let Some(when) = missed_skip {
            return Err(RuleError::Failed {
                field: "when".into(),
                detail: format!(
                    "{when} reads a missing field, so this event may have to be skipped: correct the \
                     name, or give an optional field a `default`"
                ),
            });
        }
        // Each entry of a list of objects chooses its own language.
        let files = match rule.objects {
            Some(_) => &[][..],
            None => self.files_for(rule, &mut variables)?,
        };
        let context = Value::from_object(variables.clone());
        if self.has_no_recipients(rule, &context) {
            return Err(RuleError::Skipped(rule.location.clone()));
        }
        let (mut message, mut dropped) = (Map::new(), Vec::new());
        for (name, template) in rule.fields.iter().chain(files) {
            if rule.objects.is_some() && PERSONAL_FIELDS.contains(&name.as_str()) {
                continue;
            }
            let value = self
                .field(rule, name, template, &context, smtputf8, &mut dropped)
                .map_err(|error| error.in_field(name))?;
            message.insert(name.clone(), with_type(name, value));
        }
        let entries = match &rule.objects {
            Some(list) => self.render_entries(rule, list, &variables, &message)?,
            None => Vec::new(),
        };
        let is_language_missing = variables.is_language_missing
            || entries
                .iter()
                .any(|entry| entry.copy.as_ref().is_ok_and(|it| it.is_language_missing));
        Ok(RenderedMessage {
            json: to_bytes(&message),
            entries,
            rule: &rule.location,
            language: variables.chosen_language(),
            missed: missed.iter().map(|it| it.description).collect(),
            missed_language: rule.language.as_deref().filter(|_| is_language_missing),
            dropped,
            cancels: rule.action == RuleAction::Cancel,
            has_time: message.contains_key("occurred_at"),
        })
    }

    /// Whether any rule has `cancel = true`.
    pub fn can_cancel(&self) -> bool {
        self.rules
            .iter()
            .any(|rule| rule.action == RuleAction::Cancel)
    }

    /// Whether the first rule that matches cancels a key. Renders no field.
    pub fn cancels(&self, body: &[u8], origin: Option<&EventOrigin>) -> bool {
        let selected = catch_unwind(AssertUnwindSafe(|| {
            self.select(body, origin, &mut Vec::new())
        }));
        matches!(selected, Ok(Ok((rule, _))) if rule.action == RuleAction::Cancel)
    }

    /// The values of `event_headers`. `get` takes a name in lower case.
    pub fn listed_headers(&self, get: impl Fn(&str) -> Option<String>) -> BTreeMap<String, String> {
        let header = |name: &String| Some((name.clone(), get(name)?));
        self.event_headers.iter().filter_map(header).collect()
    }

    /// A message with only the key, the recipients and the other filterable fields, as far as they render.
    #[must_use]
    pub fn identify(&self, body: &[u8], origin: Option<&EventOrigin>) -> Vec<u8> {
        let mut message = Map::new();
        // An event that made rendering panic must still reach the quarantine.
        let _ = catch_unwind(AssertUnwindSafe(|| {
            let Ok((rule, mut variables)) = self.select(body, origin, &mut Vec::new()) else {
                return;
            };
            if let Some(list) = &rule.objects {
                message.insert("to".into(), self.addresses(list, &variables).into());
            }
            // Without a language, only the fields that use it are missing.
            let _ = self.files_for(rule, &mut variables);
            let variables = Value::from_object(variables);
            for (name, template) in &rule.fields {
                if IDENTIFYING_FIELDS.contains(&name.as_str())
                    && let Ok(value) =
                        self.field(rule, name, template, &variables, true, &mut Vec::new())
                {
                    message.insert(name.clone(), value);
                }
            }
        }));
        to_bytes(&message)
    }

    fn select<'r>(
        &'r self,
        body: &[u8],
        origin: Option<&EventOrigin>,
        missed: &mut Vec<MissedCondition<'r>>,
    ) -> Result<(&'r Rule, Variables), RuleError> {
        let mut event = Variables::read(body, origin).map_err(RuleError::Malformed)?;
        event.vars.clone_from(&self.vars);
        for rule in &self.rules {
            match rule.matches(event.clone(), missed)? {
                Some(_) if rule.action == RuleAction::Skip => {
                    return Err(RuleError::Skipped(rule.location.clone()));
                }
                Some(variables) => return Ok((rule, variables)),
                None => {}
            }
        }
        Err(RuleError::NoRule(match missed.first() {
            Some(when) => format!("{} reads a missing field", when.description),
            None => format!("they begin at {}", self.rules[0].location),
        }))
    }

    /// The languages whose files some event may choose. Only the default, for a rule without files.
    pub fn possible_languages(&self, rule: &Rule) -> Vec<String> {
        let reads_event = |name| self.templates.check_variables(name, &[]) != Ok(false);
        if rule.language.as_deref().is_some_and(reads_event) {
            return rule.files.keys().cloned().collect();
        }
        let constant = Variables::read(b"{}", None).ok().and_then(|mut variables| {
            self.files_for(rule, &mut variables).ok()?;
            Some(variables.chosen_language())
        });
        vec![constant.unwrap_or_default()]
    }

    /// Chooses the files of the closest language, and sets that variable.
    fn files_for<'r>(
        &self,
        rule: &'r Rule,
        variables: &mut Variables,
    ) -> Result<&'r [(String, FieldTemplate)], RuleError> {
        let render = |name| {
            self.templates
                .render(name, &Value::from_object(variables.clone()))
        };
        let tag = match rule.language.as_deref().map(render) {
            Some(Ok(tag)) => tag,
            Some(Err(error)) if !error.is_missing => return Err(error.in_field("language")),
            Some(Err(_)) => {
                variables.is_language_missing = true;
                String::new()
            }
            None => String::new(),
        };
        variables.identity_language = Some(language::longest_prefix(&tag, &rule.files).into());
        let forced = variables.forced_language.take();
        let language = forced.unwrap_or_else(|| language::closest(&tag, &rule.files));
        variables.language = Some(language.as_str().into());
        Ok(rule.files.get(&language).map_or(&[], Vec::as_slice))
    }

    fn value(&self, template: &FieldTemplate, variables: &Value) -> Result<Json, TemplateError> {
        match template {
            FieldTemplate::Constant(value) => Ok(value.clone()),
            FieldTemplate::Text(name) => self.templates.render(name, variables).map(Json::from),
            FieldTemplate::List(items) => {
                let mut list = Vec::with_capacity(items.len());
                for item in items {
                    list.extend(Some(self.value(item, variables)?).filter(|value| value != ""));
                }
                Ok(list.into())
            }
            FieldTemplate::Table(entries) => self.table(entries, variables),
            FieldTemplate::Each(list) => list.evaluate_strings(variables).map(Json::from),
            FieldTemplate::Attachment { content, fields } => {
                let content = self.value(content, variables)?;
                if content == "" {
                    return Ok(content);
                }
                let mut attachment = self.table(fields, variables)?;
                attachment["content"] = content;
                Ok(attachment)
            }
        }
    }

    fn table(&self, entries: &Fields, variables: &Value) -> Result<Json, TemplateError> {
        entries
            .iter()
            .map(|(name, entry)| Ok((name.clone(), self.value(entry, variables)?)))
            .collect()
    }
}

impl Rule {
    /// The variables, with `data`, if the rule matches.
    fn matches<'r>(
        &'r self,
        mut variables: Variables,
        missed: &mut Vec<MissedCondition<'r>>,
    ) -> Result<Option<Variables>, RuleError> {
        let data = self
            .data
            .as_ref()
            .map(|data| data.evaluate(&variables))
            .transpose();
        // Reading an unreadable payload fails, so that it cannot pass on to a rule that skips everything else.
        let poison =
            |error: TemplateError| (!error.is_missing).then(|| filters::invalid("").into());
        let unclear = self.data.as_ref().filter(|data| data.is_unclear);
        variables.corrected_data = unclear.map(|data| data.evaluate_for_content(&variables));
        variables.data = data.clone().unwrap_or_else(poison);
        if let Some(when) = &self.when {
            match when.evaluate(&variables) {
                Ok(value) if value.is_true() => {}
                Err(error) if !error.is_missing && data.is_err() => {}
                Err(error) if !error.is_missing => return Err(error.in_field("when")),
                other => {
                    missed.extend(other.is_err().then_some(MissedCondition {
                        description: &when.description,
                        action: self.action,
                    }));
                    return Ok(None);
                }
            }
        }
        data.map(|_| Some(variables))
            .map_err(|error| error.in_field("data"))
    }
}

/// Parses the fields that are not strings. The decoder rejects one that does not parse.
fn with_type(name: &str, value: Json) -> Json {
    let parsed = match (name, value.as_str()) {
        ("seq" | "reschedule", Some("")) => Some(Json::Null),
        ("seq", Some(text)) => text.parse::<i64>().ok().map(Json::from),
        ("reschedule", Some(text)) => text.parse::<bool>().ok().map(Json::from),
        _ => None,
    };
    parsed.unwrap_or(value)
}

fn to_bytes(message: &Map<String, Json>) -> Vec<u8> {
    // Serializing JSON cannot fail.
    serde_json::to_vec(message).unwrap_or_default()
}
