//! A channel's `bind` and `[[rules]]`, with their template files.

use std::collections::BTreeMap;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use toml_span::value::ValueInner;

use super::{Binding, ChannelSettings};
use nuncio_domain::message::attachment::max_body_bytes;
use nuncio_domain::message::notification::Kind;
use nuncio_rules::templates::{Expression, Templates};
use nuncio_rules::{
    FieldTemplate, Fields, ObjectList, PERSONAL_FIELDS, RECIPIENT_FIELDS, Rule, RuleAction, Rules,
    normalize_language,
};
use nuncio_toml::values::{boolean, line, one_or_more, string};
use nuncio_toml::{ParseContext, RequiredSecrets, Section, inner};

const FIELDS: [&str; 14] = [
    "key",
    "occurred_at",
    "to",
    "text",
    "from",
    "send_at",
    "expires_at",
    "time_zone",
    "hours",
    "reschedule",
    "stream",
    "seq",
    "metadata",
    "traceparent",
];
const EMAIL_FIELDS: [&str; 9] = [
    "subject",
    "html",
    "cc",
    "bcc",
    "reply_to",
    "headers",
    "unsubscribe",
    "calendar",
    "attachments",
];

/// The ending of each template file, and the field that it renders.
const FILE_ENDINGS: [(&str, &str); 3] = [
    (".subject.txt", "subject"),
    (".txt", "text"),
    (".html", "html"),
];

/// What marks a header as a credential, in its name without `-` and `_`. Listed headers are stored in the quarantine.
const CREDENTIAL_WORDS: &str = "authoriz authentic cookie token secret password credential apikey accesskey authkey \
    privatekey subscriptionkey jwt signature hmac";

pub(super) fn bindings(channel: &mut Section<'_, '_>) -> Vec<Binding> {
    let name = |value| {
        let name = Some(string(value)?).filter(|name| name.len() <= 255);
        name.ok_or_else(|| "must have at most 255 bytes".to_owned())
    };
    let read = channel
        .sections("bind")
        .into_iter()
        .filter_map(|mut binding| {
            let [exchange, routing_key] =
                ["exchange", "routing_key"].map(|key| binding.required(key, name));
            if exchange.as_deref() == Some("") {
                binding.error(
                    "exchange",
                    "the default exchange has no bindings: set the channel's `queue` instead",
                );
            }
            binding.finish();
            Some(Binding {
                exchange: exchange?,
                routing_key: routing_key?,
            })
        });
    read.collect()
}

/// Needs no templates. Call it before [`read`].
pub(super) fn has_skip_rule(channel: &Section<'_, '_>) -> bool {
    let rules = channel.peek("rules").and_then(|rules| rules.as_array());
    rules.into_iter().flatten().any(|rule| {
        // An empty list skips its event too.
        rule.pointer("/to/each").is_some()
            || rule.pointer("/skip").and_then(|it| it.as_bool()) == Some(true)
    })
}

/// Needs no templates. Call it before [`read`].
pub(super) fn has_timed_rule(channel: &Section<'_, '_>) -> bool {
    let rules = channel.peek("rules").and_then(|rules| rules.as_array());
    let mut rules = rules.into_iter().flatten();
    rules.any(|rule| {
        rule.pointer("/send_at")
            .or(rule.pointer("/expires_at"))
            .is_some()
    })
}

pub(super) fn read(channel: &mut Section<'_, '_>, settings: &ChannelSettings) -> Option<Rules> {
    let max_attachments = settings.max_attachments.unwrap_or(0);
    let (sections, context) = (channel.sections("rules"), channel.context);
    channel.always_on(
        "strict_rules",
        "give each optional field in a skip rule a `default`, as in `event.test | default(false)`",
    );
    let event_headers = channel.optional("event_headers", |value| one_or_more(value, event_header));
    let vars = channel.section("vars").map(|vars| {
        minijinja::Value::from_pairs(vars.valid_entries(|name, value| Ok((name, string(value)?))))
    });
    for key in ["event_headers", "vars"] {
        if sections.is_empty() && channel.is_specified(key) {
            channel.error(key, "has no effect, because the channel has no rules");
        }
    }
    // Commands that only use the ledger, such as `pause`, must work while a template is missing or broken.
    if sections.is_empty() || context.needs == RequiredSecrets::Database {
        return None;
    }
    let mut reader = RuleReader {
        templates: Templates::new(max_body_bytes(max_attachments)),
        max_attachments,
        key_optional: settings.key_optional,
        has_event_headers: channel.is_specified("event_headers"),
        has_vars: channel.is_specified("vars"),
        context,
        variables: Vec::new(),
        kind: settings.kind,
    };
    let (last, mut rules) = (sections.len() - 1, Vec::new());
    for (index, mut section) in sections.into_iter().enumerate() {
        if index < last && !section.has("when") {
            section.error(
                "when",
                "is missing, so the rules after this one would never apply",
            );
        }
        rules.push(reader.rule(&mut section));
        section.finish();
    }
    Some(Rules {
        rules,
        templates: reader.templates,
        event_headers: event_headers.unwrap_or_default(),
        vars,
        kind: settings.kind,
        region: settings.default_region,
    })
}

/// An entry of `event_headers`, in lower case.
fn event_header(value: ValueInner<'_>) -> Result<String, String> {
    let name = line(value)?.to_ascii_lowercase();
    // With a prefix, it must fit the 255 bytes of an AMQP header's name.
    if !(1..=200).contains(&name.len()) || !name.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(format!("{name:?} is not the name of a header"));
    }
    let letters = name.replace(['-', '_'], "");
    if letters.ends_with("auth")
        || CREDENTIAL_WORDS
            .split(' ')
            .any(|word| letters.contains(word))
    {
        return Err(format!(
            "{name} carries a credential, which the quarantine would store"
        ));
    }
    Ok(name)
}

struct RuleReader<'a> {
    templates: Templates,
    context: &'a ParseContext<'a>,
    /// What the next key of the current rule may read.
    variables: Vec<&'static str>,
    kind: Kind,
    max_attachments: usize,
    key_optional: bool,
    has_event_headers: bool,
    has_vars: bool,
}

impl RuleReader<'_> {
    fn rule(&mut self, section: &mut Section<'_, '_>) -> Rule {
        self.variables = vec!["event", "routing_key", "cloudevent"];
        self.variables
            .extend(self.has_event_headers.then_some("event_headers"));
        self.variables.extend(self.has_vars.then_some("vars"));
        let flags =
            ["skip", "cancel"].map(|key| section.optional(key, boolean).unwrap_or_default());
        let action = match flags {
            [false, false] => RuleAction::Send,
            [true, false] => RuleAction::Skip,
            [false, true] => RuleAction::Cancel,
            [true, true] => {
                section.error("cancel", "cannot be combined with `skip`");
                RuleAction::Cancel
            }
        };
        let data = self.expression(section, "data");
        self.variables
            .extend(section.is_specified("data").then_some("data"));
        let mut rule = Rule {
            location: section.context.describe(&section.own_location()),
            when: self.expression(section, "when"),
            data,
            action,
            objects: None,
            fields: Vec::new(),
            language: None,
            files: BTreeMap::new(),
        };
        let shared_variables = self.variables.clone();
        let has_objects = section
            .peek("to")
            .is_some_and(|to| to.pointer("/address").is_some());
        if has_objects {
            let name = section.context.describe(&section.location("to"));
            self.variables.push("recipient");
            rule.objects =
                section.optional("to", |to| self.object_list(&name, to, &shared_variables));
        }
        let name = section.context.describe(&section.location("language"));
        rule.language = section.optional("language", |value| match string(value)? {
            text if text.contains('.') && !text.contains('{') => {
                Err(format!("is a template: write \"{{{{ {text} }}}}\""))
            }
            text => self.inline(name, text),
        });
        self.variables.push("language");
        let files = section.optional("template", |value| self.files(&line(value)?));
        rule.files = files.unwrap_or_default();
        let all_variables = self.variables.clone();
        for field in FIELDS.into_iter().chain(EMAIL_FIELDS) {
            if has_objects && field == "to" {
                continue;
            }
            let is_shared = has_objects && !PERSONAL_FIELDS.contains(&field);
            self.variables.clone_from(if is_shared {
                &shared_variables
            } else {
                &all_variables
            });
            let name = section.context.describe(&section.location(field));
            let template = section.optional(field, |value| {
                let template = self.field(field, name.clone(), value)?;
                let is_constant = self.templates.check_variables(&name, &self.variables) != Ok(true);
                if is_constant && ["key", "occurred_at"].contains(&field) {
                    return Err("would be the same for every event: use a field, as in \"{{ event.NAME }}\"".into());
                }
                Ok(template)
            });
            rule.fields
                .extend(template.map(|it| (field.to_owned(), it)));
        }
        self.check_fields(section, &rule);
        rule
    }

    /// Compiles `to = { each = …, address = … }`. `name` is its location, and `known` what `each` may read.
    fn object_list(
        &mut self,
        name: &str,
        to: ValueInner<'_>,
        known: &[&str],
    ) -> Result<ObjectList, String> {
        let expected = r#"expected { each = "event.NAME", address = "{{ recipient.NAME }}" }"#;
        let ValueInner::Table(mut table) = to else {
            return Err(expected.into());
        };
        let (Some(each), Some(address), true) = (
            table.remove("each"),
            table.remove("address"),
            table.is_empty(),
        ) else {
            return Err(expected.into());
        };
        let address_name = format!("{}.address)", name.trim_end_matches(')'));
        let address = self.inline(address_name, string(inner(address))?)?;
        if self.templates.check_variables(&address, known) == Ok(false) {
            return Err(format!(
                "`address` would be the same for every entry: {expected}"
            ));
        }
        Ok(ObjectList {
            each: Expression::compile(name, &string(inner(each))?, known)?,
            address,
        })
    }

    fn check_fields(&self, section: &Section<'_, '_>, rule: &Rule) {
        let in_file = |field: &str| rule.files.values().flatten().any(|(name, _)| name == field);
        let has = |field: &str| section.is_specified(field) || in_file(field);
        for field in FIELDS.into_iter().chain(EMAIL_FIELDS).chain(["language"]) {
            let is_required = match field {
                "key" if self.key_optional => rule.action == RuleAction::Cancel,
                "key" => rule.action != RuleAction::Skip,
                _ if rule.action != RuleAction::Send => false,
                "to" => true,
                // An invalid `template` has its own error.
                _ if has("template") && rule.files.is_empty() => false,
                "subject" => self.kind == Kind::Email,
                _ => field == "text" && !has("html"),
            };
            let problem = match has(field) {
                false if is_required && field == "key" && rule.action == RuleAction::Send => {
                    "is missing. If the events come over HTTP and have no id, set the channel's `key_optional = true`"
                }
                false if is_required => "is missing",
                true if rule.action == RuleAction::Skip => {
                    "has no effect, because this rule skips its events"
                }
                true if rule.action == RuleAction::Cancel && field != "key" => {
                    "has no effect, because this rule only cancels its `key`"
                }
                true if self.kind == Kind::Sms && EMAIL_FIELDS.contains(&field) => {
                    "only applies to email, as a key or as a file of `template`"
                }
                true if rule.objects.is_some() && ["cc", "bcc"].contains(&field) => {
                    "cannot be combined with `to.address`, whose copies are private: add the address to the list"
                }
                true if field == "language" && !has("template") => {
                    "chooses a file, so it needs `template`"
                }
                true if in_file(field) && section.is_specified(field) => {
                    "also has a file in `template`: remove one"
                }
                _ => continue,
            };
            section.error(field, problem);
        }
    }

    fn expression(&self, section: &mut Section<'_, '_>, key: &'static str) -> Option<Expression> {
        let name = section.context.describe(&section.location(key));
        section.optional(key, |value| {
            Expression::compile(&name, &string(value)?, &self.variables)
        })
    }

    /// Compiles the message field `field`, or a part of it. `name` is that part's location.
    fn field(
        &mut self,
        field: &str,
        name: String,
        value: ValueInner<'_>,
    ) -> Result<FieldTemplate, String> {
        let part_name = |key: &str| format!("{}.{key})", name.trim_end_matches(')'));
        Ok(match value {
            ValueInner::String(text) => FieldTemplate::Text(self.inline(name, text.into_owned())?),
            ValueInner::Integer(number) => FieldTemplate::Constant(number.into()),
            ValueInner::Float(number) => FieldTemplate::Constant(number.into()),
            ValueInner::Boolean(truth) => FieldTemplate::Constant(truth.into()),
            ValueInner::Array(items) => {
                let items = (1..).zip(items).map(|(number, item): (u32, _)| {
                    self.field(field, part_name(&number.to_string()), inner(item))
                });
                FieldTemplate::List(items.collect::<Result<_, _>>()?)
            }
            ValueInner::Table(mut table)
                if RECIPIENT_FIELDS.contains(&field) && table.contains_key("each") =>
            {
                let Some(list) = table.remove("each").filter(|_| table.is_empty()) else {
                    return Err(
                        "`each` takes no other keys, except `address` if it is the whole of `to`"
                            .into(),
                    );
                };
                let list = Expression::compile(&name, &string(inner(list))?, &self.variables)?;
                FieldTemplate::Each(list.into())
            }
            ValueInner::Table(mut table) => {
                let is_attachment = field == "attachments";
                let path = is_attachment.then(|| table.remove("path")).flatten();
                let path = path.map(|path| string(inner(path))).transpose()?;
                let entries = table.into_iter().map(|(key, value)| {
                    let entry = self.field(field, part_name(&key.name), inner(value))?;
                    Ok((key.name.to_string(), entry))
                });
                let entries = entries.collect::<Result<_, String>>()?;
                if is_attachment {
                    self.attachment(entries, path.as_deref())?
                } else {
                    FieldTemplate::Table(entries)
                }
            }
        })
    }

    /// An attachment with either a `content` among its fields, or a `path`, whose file is read now.
    fn attachment(&self, mut fields: Fields, path: Option<&str>) -> Result<FieldTemplate, String> {
        let content = fields.iter().position(|(name, _)| name == "content");
        let content = match (content, path) {
            (Some(index), None) => fields.remove(index).1,
            (None, Some(path)) => {
                if !fields.iter().any(|(name, _)| name == "filename") {
                    let name = Path::new(path)
                        .file_name()
                        .unwrap_or_default()
                        .to_string_lossy();
                    fields.push(("filename".into(), FieldTemplate::Constant(name.into())));
                }
                FieldTemplate::Constant(STANDARD.encode(self.read_attachment(path)?).into())
            }
            (Some(_), Some(_)) => {
                return Err("an attachment takes `content` or `path`, not both".into());
            }
            (None, None) => return Err("an attachment needs `content` or `path`".into()),
        };
        let content = content.into();
        Ok(FieldTemplate::Attachment { content, fields })
    }

    fn read_attachment(&self, path: &str) -> Result<Vec<u8>, String> {
        if path.contains("{{") || path.contains("{%") {
            return Err(
                "`path` is read at start, so it is no template: give an event's file as `content`"
                    .into(),
            );
        }
        let bytes = std::fs::read(self.context.locate(path));
        let bytes = bytes.map_err(|error| format!("{path} cannot be read: {error}"))?;
        match bytes.len() {
            0 => Err(format!("{path} is empty")),
            size if size > self.max_attachments => Err(format!(
                "{path} has {size} bytes: set the channel's `max_attachments` to at least that"
            )),
            _ => Ok(bytes),
        }
    }

    /// Compiles a template in the configuration, and returns its name.
    fn inline(&mut self, name: String, source: String) -> Result<String, String> {
        self.templates
            .add(&name, source, &|file| read_file(&self.context.locate(file)))?;
        self.templates
            .check_variables(&name, &self.variables)
            .map(|_| name)
    }

    /// Compiles the files `PREFIX[.LANGUAGE].ENDING`.
    fn files(&mut self, prefix: &str) -> Result<BTreeMap<String, Fields>, String> {
        let read = |file: &str| read_file(&self.context.locate(file));
        let mut files: BTreeMap<String, Fields> = BTreeMap::new();
        for suffix in suffixes(&self.context.locate(prefix))? {
            let file = format!("{prefix}{suffix}");
            let Some((language, field)) =
                classify(&suffix).map_err(|why| format!("{file} {why}"))?
            else {
                continue;
            };
            let source = read(&file)?;
            if source.trim().is_empty() {
                return Err(format!("{file} is empty"));
            }
            // A layout may define further variables.
            let has_layout = source.contains("extends");
            self.templates.add(&file, source, &read)?;
            if !has_layout && let Err(why) = self.templates.check_variables(&file, &self.variables)
            {
                return Err(format!("{file}: {why}"));
            }
            files
                .entry(language)
                .or_default()
                .push((field.to_owned(), FieldTemplate::Text(file)));
        }
        let parts =
            |fields: &Fields| Vec::from_iter(fields.iter().map(|(name, _)| &**name)).join(", ");
        let Some(default) = files.get("").map(parts) else {
            return Err(format!(
                "there is no file {prefix}.txt or {prefix}.html, for the default language"
            ));
        };
        match files.iter().find(|(_, fields)| parts(fields) != default) {
            Some((language, fields)) => Err(format!(
                "the language {language} has files for {}, but needs the same as the default: {default}",
                parts(fields)
            )),
            None => Ok(files),
        }
    }
}

/// What follows `prefix` in the names of the files that have a dot after it, in order.
fn suffixes(prefix: &Path) -> Result<Vec<String>, String> {
    let prefix = &Path::new(".").join(prefix);
    let directory = prefix.parent().unwrap_or(prefix);
    let stem = prefix.file_name().unwrap_or_default().to_string_lossy();
    let entries = std::fs::read_dir(directory).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let entries =
        entries.map_err(|error| format!("{} cannot be read: {error}", directory.display()))?;
    let mut suffixes: Vec<String> = entries
        .iter()
        .filter_map(|entry| Some(entry.file_name().to_str()?.strip_prefix(&*stem)?.to_owned()))
        .filter(|suffix| suffix.starts_with('.'))
        .collect();
    suffixes.sort();
    Ok(suffixes)
}

/// The `suffixes` that a rule with this `template` would read or reject.
pub fn template_suffixes(prefix: &Path) -> Vec<String> {
    let mut suffixes = suffixes(prefix).unwrap_or_default();
    suffixes.retain(|suffix| classify(suffix) != Ok(None));
    suffixes
}

/// The language and the field of a file. `None` for other files, such as a sample event or an editor's backup.
fn classify(suffix: &str) -> Result<Option<(String, &'static str)>, &'static str> {
    for (ending, field) in FILE_ENDINGS {
        let tag = suffix
            .strip_suffix(ending)
            .map(|tag| tag.trim_start_matches('.'));
        let is_language = |tag: &&str| {
            !tag.contains('.') && matches!(tag.find(['-', '_']).unwrap_or(tag.len()), 0 | 2 | 3)
        };
        if let Some(tag) = tag.filter(is_language) {
            return Ok(Some((normalize_language(tag), field)));
        }
    }
    match suffix.to_ascii_lowercase().rsplit('.').next() {
        Some("txt" | "text" | "html" | "htm" | "subject" | "j2" | "jinja") => Err(
            "would not be used: after an optional language such as .de, its name must end with .subject.txt, .txt or .html",
        ),
        _ => Ok(None),
    }
}

pub(super) fn read_file(path: &Path) -> Result<String, String> {
    match super::file::text(path) {
        // A carriage return would cost an SMS a character.
        Ok(text) => Ok(text.replace("\r\n", "\n")),
        Err(errors) => Err(errors.to_string().lines().take(1).collect()),
    }
}
