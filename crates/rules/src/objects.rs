//! Lists of objects: `to = { each = …, address = … }`. Each entry gets a message of its own, which reads it as `recipient`.

use minijinja::Value;
use serde_json::Map;

use super::event::Variables;
use super::templates::Expression;
use super::{Rule, RuleError, Rules, to_bytes};

/// The fields that may differ between the copies. The others are rendered once, so that all have one key and position.
pub const PERSONAL_FIELDS: [&str; 6] = [
    "text",
    "subject",
    "html",
    "time_zone",
    "hours",
    "unsubscribe",
];

/// Bounds the work for one event. It leaves room for twice as many dropped entries as a message may have recipients.
const MAX_ENTRIES: usize = 150;

/// Bounds the memory for one event: all its copies as JSON, each with the files.
const MAX_RENDERED_BYTES: usize = 32 << 20;

pub struct ObjectList {
    pub each: Expression,
    /// The name of the template that gives an entry's address.
    pub address: String,
}

/// An entry of a list, and its message.
pub struct RenderedEntry {
    /// Its position, as in `to[1]`.
    pub field: String,
    pub copy: Result<RenderedCopy, RuleError>,
}

pub struct RenderedCopy {
    /// A whole message to one recipient.
    pub json: Vec<u8>,
    /// The language of the chosen files. Empty for the default.
    pub language: String,
    pub(super) is_language_missing: bool,
}

impl Rules {
    /// Completes the `shared` fields for each entry. Omits an entry whose address is empty, as a list of strings does.
    pub(super) fn render_entries(
        &self,
        rule: &Rule,
        list: &ObjectList,
        variables: &Variables,
        shared: &Map<String, serde_json::Value>,
    ) -> Result<Vec<RenderedEntry>, RuleError> {
        let refuse = |problem: &str| list.each.error(problem).in_field("to");
        let (mut entries, mut bytes) = (Vec::new(), 0);
        for (index, variables) in list.entries(variables)?.into_iter().enumerate() {
            let copy = match self.address_of(list, &variables) {
                Ok(address) if address.is_empty() => continue,
                Ok(address) => {
                    let mut message = shared.clone();
                    message.insert("to".into(), address.into());
                    self.render_copy(rule, variables, message)
                }
                Err(error) => Err(error),
            };
            bytes += copy.as_ref().map_or(0, |it| it.json.len());
            if bytes > MAX_RENDERED_BYTES {
                return Err(refuse(&format!(
                    "makes copies of over {MAX_RENDERED_BYTES} bytes in all, with their files: use fewer recipients"
                )));
            }
            let field = format!("to[{index}]");
            entries.push(RenderedEntry { field, copy });
        }
        if entries.is_empty() {
            return Err(refuse("has no entry with an address"));
        }
        Ok(entries)
    }

    /// The addresses of a list, as far as they render.
    pub(super) fn addresses(&self, list: &ObjectList, variables: &Variables) -> Vec<String> {
        let entries = list.entries(variables).unwrap_or_default();
        Vec::from_iter(
            entries
                .iter()
                .filter_map(|it| self.address_of(list, it).ok()),
        )
    }

    fn address_of(&self, list: &ObjectList, variables: &Variables) -> Result<String, RuleError> {
        self.templates
            .render(&list.address, &Value::from_object(variables.clone()))
            .map_err(|error| error.in_field("to"))
    }

    fn render_copy(
        &self,
        rule: &Rule,
        mut variables: Variables,
        mut message: Map<String, serde_json::Value>,
    ) -> Result<RenderedCopy, RuleError> {
        let files = self.files_for(rule, &mut variables)?;
        let (language, is_language_missing) =
            (variables.chosen_language(), variables.is_language_missing);
        let variables = Value::from_object(variables);
        for (name, template) in rule.fields.iter().chain(files) {
            if PERSONAL_FIELDS.contains(&name.as_str()) {
                let value = self.value(template, &variables);
                message.insert(name.clone(), value.map_err(|error| error.in_field(name))?);
            }
        }
        Ok(RenderedCopy {
            json: to_bytes(&message),
            language,
            is_language_missing,
        })
    }
}

impl ObjectList {
    /// The variables for each entry.
    fn entries(&self, variables: &Variables) -> Result<Vec<Variables>, RuleError> {
        let entries = self
            .each
            .evaluate_list(&Value::from_object(variables.clone()));
        let entries = entries.map_err(|error| error.in_field("to"))?;
        if entries.len() > MAX_ENTRIES {
            let problem = format!("has {} entries; at most {MAX_ENTRIES}", entries.len());
            return Err(self.each.error(&problem).in_field("to"));
        }
        let with_entry = |entry: Value| {
            let mut variables = variables.clone();
            variables.recipient = Some(entry);
            variables
        };
        Ok(entries.into_iter().map(with_entry).collect())
    }
}
