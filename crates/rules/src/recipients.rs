//! Recipients that `each` takes from an event's list. One invalid entry must not stop the message for the others.

use minijinja::Value;
use minijinja::value::ValueKind;
use serde_json::Value as Json;

use super::templates::TemplateError;
use super::{FieldTemplate, RECIPIENT_FIELDS, Rule, Rules};
use nuncio_domain::message::copies::DroppedRecipient;
use nuncio_domain::recipient;

/// Bounds what one event adds to the history and the response. A list with more invalid entries is refused.
const MAX_DROPPED: usize = 100;

impl FieldTemplate {
    /// The items of a list, or else the template itself.
    fn items(&self) -> &[Self] {
        if let Self::List(items) = self {
            items
        } else {
            std::slice::from_ref(self)
        }
    }

    fn has_each(&self) -> bool {
        self.items().iter().any(|it| matches!(it, Self::Each(_)))
    }
}

impl Rule {
    fn recipient_fields(&self) -> impl Iterator<Item = &FieldTemplate> {
        self.fields
            .iter()
            .filter(|(name, _)| RECIPIENT_FIELDS.contains(&name.as_str()))
            .map(|(_, template)| template)
    }
}

impl Rules {
    /// Whether the rule's lists are empty, and it has no other recipient.
    pub(super) fn has_no_recipients(&self, rule: &Rule, variables: &Value) -> bool {
        if let Some(list) = &rule.objects {
            return list.each.is_empty_list(variables);
        }
        let is_empty = |item: &FieldTemplate| {
            if let FieldTemplate::Each(list) = item {
                return list.is_empty_list(variables);
            }
            self.value(item, variables).is_ok_and(|it| it == "")
        };
        rule.recipient_fields().any(FieldTemplate::has_each)
            && rule
                .recipient_fields()
                .flat_map(FieldTemplate::items)
                .all(is_empty)
    }

    /// A fixed `bcc`, such as an archive, is no reason to send an email that reaches nobody else.
    fn has_valid_to(&self, rule: &Rule, variables: &Value, smtputf8: bool) -> bool {
        let is_valid = |entry: Value| matches!(self.read_entry(&entry, smtputf8), Ok(Some(_)));
        rule.fields
            .iter()
            .filter(|(name, _)| name.as_str() == "to")
            .flat_map(|(_, it)| it.items())
            .any(|item| {
                if let FieldTemplate::Each(list) = item {
                    return list
                        .evaluate_list(variables)
                        .is_ok_and(|it| it.into_iter().any(is_valid));
                }
                self.value(item, variables).is_ok_and(|it| it != "")
            })
    }

    /// Renders a field, and moves the invalid entries of `each` to `dropped`. A list without a valid entry is rendered
    /// whole, and refused, if the message has no valid `to` or the entries' types suggest a wrong expression.
    pub(super) fn field(
        &self,
        rule: &Rule,
        name: &str,
        template: &FieldTemplate,
        variables: &Value,
        smtputf8: bool,
        dropped: &mut Vec<DroppedRecipient>,
    ) -> Result<Json, TemplateError> {
        if !template.has_each() {
            return self.value(template, variables);
        }
        let (mut recipients, mut index) = (Vec::new(), 0);
        for item in template.items() {
            let FieldTemplate::Each(list) = item else {
                recipients.extend(Some(self.value(item, variables)?).filter(|it| it != ""));
                index += 1;
                continue;
            };
            let (mut valid, mut invalid) = (Vec::new(), Vec::new());
            let mut has_address_type = false;
            for entry in list.evaluate_list(variables)? {
                has_address_type |= entry.is_none() || entry.as_str().is_some();
                match self.read_entry(&entry, smtputf8) {
                    Ok(text) => valid.extend(text.map(Json::from)),
                    Err(why) => invalid.push((index, why)),
                }
                index += 1;
            }
            let can_send = !valid.is_empty()
                || has_address_type && self.has_valid_to(rule, variables, smtputf8);
            if !can_send || invalid.len() > MAX_DROPPED {
                let strings = list.evaluate_strings(variables).map_err(|error| {
                    let Some((index, why)) = invalid.first() else {
                        return error;
                    };
                    let problem = if valid.is_empty() {
                        "no valid address"
                    } else {
                        &format!("over {MAX_DROPPED} invalid entries")
                    };
                    list.error(&format!("has {problem}: {name}[{index}] {why}"))
                });
                recipients.extend(strings?.into_iter().map(Json::from));
                continue;
            }
            recipients.append(&mut valid);
            dropped.extend(invalid.into_iter().map(|(index, why)| DroppedRecipient {
                field: format!("{name}[{index}]"),
                detail: format!("{name}[{index}] {why}"),
            }));
        }
        Ok(recipients.into())
    }

    /// `None` for an empty string, by which a rule omits an entry on purpose.
    fn read_entry<'v>(
        &self,
        entry: &'v Value,
        smtputf8: bool,
    ) -> Result<Option<&'v str>, &'static str> {
        match entry.as_str().map(str::trim) {
            None if entry.is_none() || entry.is_undefined() => Err("is null or missing"),
            None if entry.kind() == ValueKind::Map => {
                Err("is not a string: for a list of objects, give `to` an `address`")
            }
            None => Err("is not a string"),
            Some("") => Ok(None),
            Some(text) if text.contains('\0') => Err("contains U+0000"),
            Some(text) => {
                recipient::read_new(self.kind, text, self.region, smtputf8).map(|_| Some(text))
            }
        }
    }
}
