//! Compiles, checks and renders the templates of a channel's rules.

use std::collections::BTreeMap;
use std::error::Error as _;
use std::sync::LazyLock;

use minijinja::machinery::{Instruction, get_compiled_template};
use minijinja::value::{ValueKind, merge_maps};
use minijinja::{
    AutoEscape, Environment, Error, ErrorKind, Output, State, UndefinedBehavior, Value,
};

use super::RuleError;
use super::event::Variables;
use super::filters::{self, INVALID, invalid};
use super::operands::{self, FACTOR, MIXED, NUMBER};
use super::scope::{self, Scope};
use super::{language, lists};
use nuncio_domain::message::unsubscribe::MARKER;
use nuncio_toml::values::unknown_name;

const NOT_STRINGS: &str = "is not a list of strings";

/// The work of one template: an instruction, or 64 bytes of text, costs one unit.
const FUEL: u64 = 100_000;

/// Enough for a layout with nested macros, and far from the end of the stack.
const MAX_RECURSION: usize = 100;

/// The variables that differ between events.
const EVENT_VARIABLES: [&str; 6] = [
    "event",
    "routing_key",
    "cloudevent",
    "event_headers",
    "data",
    "recipient",
];

static BASE: LazyLock<Environment<'static>> = LazyLock::new(|| {
    let mut environment = Environment::new();
    environment.set_debug(false); // It would copy values into errors.
    environment.set_undefined_behavior(UndefinedBehavior::Strict);
    environment.set_fuel(Some(FUEL));
    environment.set_recursion_limit(MAX_RECURSION);
    environment.set_auto_escape_callback(|name| {
        if is_html(name) {
            AutoEscape::Html
        } else {
            AutoEscape::None
        }
    });
    environment.set_path_join_callback(|name, parent| beside(parent, name).into());
    environment.set_formatter(print);
    filters::add_all(&mut environment);
    lists::add_filters(&mut environment);
    environment
});

/// Templates by name: a file's path, or the location of a key, such as `nuncio.toml:9 (channels.sms.rules[1].to)`.
pub struct Templates(Environment<'static>);

/// Reads a file, given its path from the configuration's directory.
pub(crate) type ReadFile<'a> = &'a dyn Fn(&str) -> Result<String, String>;

#[derive(Clone)]
pub(super) struct TemplateError {
    /// A field is missing or null.
    pub is_missing: bool,
    detail: String,
}

pub struct Expression {
    compiled: minijinja::Expression<'static, 'static>,
    /// The location and the source.
    pub(super) description: String,
    /// It has `~` beside another operator, without parentheses.
    pub(super) is_unclear: bool,
    scope: Scope,
}

impl Templates {
    /// `max_bytes` is the size limit of a message.
    pub fn new(max_bytes: usize) -> Self {
        let mut environment = BASE.clone();
        environment.set_fuel(Some(FUEL + max_bytes as u64 / 32));
        Self(environment)
    }

    pub(super) fn environment(&self) -> &Environment<'static> {
        &self.0
    }

    /// Compiles a template and the files that it includes, so that rendering reads none.
    pub fn add(&mut self, name: &str, source: String, read: ReadFile<'_>) -> Result<(), String> {
        // Any stable value serves as a key or a stream, and another would send replays again.
        if !["key", "stream"].contains(&scope::field(name))
            && let Some(line) = operands::find_added_prefix(&source)
        {
            let problem =
                "`+` adds numbers, and would drop the plus of this prefix: join strings with `~`";
            return Err(in_file(name, Some(line), problem));
        }
        if Scope::of(name).has_unsubscribe_url
            && !source.contains("unsubscribe_url")
            && let Some(index) = source.lines().position(|line| line.contains(MARKER))
        {
            let problem =
                format!("{MARKER} makes no link in a rule: write `{{{{ unsubscribe_url }}}}`");
            return Err(in_file(name, Some(index + 1), &problem));
        }
        self.0
            .add_template_owned(name.to_owned(), operands::add_checks(&source))
            .map_err(|error| syntax_error(name, &source, &error))?;
        for included in self.check_instructions(name)? {
            if self.0.get_template(&included).is_err() {
                self.add(&included, read(&included)?, read)?;
            }
        }
        Ok(())
    }

    /// Fails if a template reads an unknown variable. Returns whether it reads any.
    pub fn check_variables(&self, name: &str, known: &[&str]) -> Result<bool, String> {
        let template = self
            .0
            .get_template(name)
            .map_err(|error| error.to_string())?;
        let mut read = template.undeclared_variables(false);
        // minijinja also reports a variable that is set only inside an `if`.
        read.retain(|name| !template.source().contains(&format!("set {name}")));
        read.retain(|name| BASE.globals().all(|(global, _)| global != name));
        let scope = Scope::of(name);
        if read.contains("vars") && !scope.has_vars {
            return Err("cannot read `vars`: after a change of the configuration, replayed events would be sent again".into());
        }
        let mut known = known.to_vec();
        known.extend(scope.has_unsubscribe_url.then_some("unsubscribe_url"));
        if let Some(name) = read
            .iter()
            .filter(|name| !known.contains(&name.as_str()))
            .min()
        {
            return Err(unknown_name("variable", name, known));
        }
        // minijinja does not report what is sliced, as in `event.id[6:]`.
        let body = &get_compiled_template(&template).instructions;
        let reads_event = (0..).map_while(|index| body.get(index)).any(
            |instruction| matches!(instruction, Instruction::Lookup(name) if EVENT_VARIABLES.contains(name)),
        );
        Ok(reads_event || !read.is_empty())
    }

    /// Finds the mistakes that minijinja would report only for an event, or never. Returns the included files.
    fn check_instructions(&self, name: &str) -> Result<Vec<String>, String> {
        let template = self
            .0
            .get_template(name)
            .map_err(|error| error.to_string())?;
        let (compiled, mut included) = (get_compiled_template(&template), Vec::new());
        for block in compiled.blocks.values().chain([&compiled.instructions]) {
            let (mut literal, mut keywords) = (None, None);
            for (index, instruction) in (0..).map_while(|index| Some((index, block.get(index)?))) {
                let file = check_instruction(name, instruction, literal, keywords);
                included.extend(file.map_err(|why| in_file(name, block.get_line(index), &why))?);
                (literal, keywords) = if let Instruction::LoadConst(value) = instruction {
                    if value.is_kwargs() {
                        (literal, Some(value))
                    } else {
                        (value.as_str(), None)
                    }
                } else {
                    (None, None)
                };
            }
        }
        Ok(included)
    }

    /// The text, without the white space around it.
    pub(super) fn render(&self, name: &str, variables: &Value) -> Result<String, TemplateError> {
        let scope = Scope::of(name);
        let text = self
            .0
            .get_template(name)
            .and_then(|it| it.render(scope.context(variables)));
        text.map(|text| scope.finish(text.trim(), variables))
            .map_err(|error| {
                let mut error = &error;
                while let Some(cause) = error.source().and_then(|cause| cause.downcast_ref()) {
                    error = cause;
                }
                let name = error.name().unwrap_or(name);
                let line = error.line().filter(|_| !is_inline(name));
                let line = line.map(|line| format!(":{line}")).unwrap_or_default();
                let tag = self
                    .failed_tag(error)
                    .unwrap_or_else(|| "the template".into());
                TemplateError::new(&format!("{name}{line}: {tag}"), error)
            })
    }

    /// The source of the `{{ … }}` or `{% … %}` that failed.
    fn failed_tag(&self, error: &Error) -> Option<String> {
        let template = self.0.get_template(error.name()?).ok()?;
        let (before, after) = template.source().split_at_checked(error.range()?.start)?;
        let start = before.rfind("{{").max(before.rfind("{%"))? + 2;
        let end = after.find("}}").into_iter().chain(after.find("%}")).min()?;
        let tag = operands::remove_checks(&[&before[start..], &after[..end]].concat());
        // A dash beside the delimiter controls white space, and is no minus.
        Some(format!("`{}`", tag.trim_matches('-').trim()))
    }
}

impl Expression {
    pub fn compile(name: &str, source: &str, known: &[&str]) -> Result<Self, String> {
        if source.trim_start().starts_with("{{") {
            return Err("is an expression: omit the {{ and }}".into());
        }
        let tag = format!("{{{{ {source} }}}}");
        let checked = operands::add_checks(&tag);
        let compiled = BASE
            .compile_expression_owned(checked[2..checked.len() - 2].to_owned())
            .map_err(|error| syntax_error(name, source, &error))?;
        let mut printed = Templates::new(0);
        printed.add(name, tag, &|_| Ok(String::new()))?;
        printed.check_variables(name, known)?;
        Ok(Self {
            description: format!("{name}: `{source}`"),
            is_unclear: [FACTOR, MIXED]
                .iter()
                .any(|it| operands::has_check(&checked, it)),
            scope: Scope::of(name),
            compiled,
        })
    }

    pub(super) fn evaluate(&self, variables: &Variables) -> Result<Value, TemplateError> {
        let variables = Value::from_object(variables.clone());
        let value = self.compiled.eval(self.scope.context(&variables));
        let value = value.and_then(|it| {
            Some(it)
                .filter(|it| !it.is_undefined())
                .ok_or(ErrorKind::UndefinedError.into())
        });
        value.map_err(|error| TemplateError::new(&self.description, &error))
    }

    /// The value for the fields outside the identity. After an error, reading it fails.
    pub(super) fn evaluate_for_content(&self, variables: &Variables) -> Value {
        let scope = Scope {
            is_identity: false,
            ..self.scope
        };
        let context = scope.context(&Value::from_object(variables.clone()));
        self.compiled.eval(context).unwrap_or_else(Value::from)
    }

    /// The items of a list of strings, trimmed, and without the empty ones.
    pub(super) fn evaluate_strings(&self, variables: &Value) -> Result<Vec<String>, TemplateError> {
        let mut strings = Vec::new();
        for item in self.evaluate_list(variables)? {
            let text = item.as_str().ok_or_else(|| self.error(NOT_STRINGS))?.trim();
            strings.extend((!text.is_empty()).then(|| text.to_owned()));
        }
        Ok(strings)
    }

    /// Whether it gives an empty list, and not merely for lack of a field: see [`super::lists`].
    pub(super) fn is_empty_list(&self, variables: &Value) -> bool {
        self.evaluate_list(variables).is_ok_and(|it| it.is_empty())
            && self.evaluate_with(lists::IS_STRICT, variables).is_ok()
    }

    fn evaluate_with(&self, flag: &str, variables: &Value) -> Result<Value, Error> {
        let flags = Value::from(BTreeMap::from([(flag, true)]));
        self.compiled
            .eval(merge_maps([self.scope.context(variables), flags]))
    }

    pub(super) fn error(&self, problem: &str) -> TemplateError {
        TemplateError {
            is_missing: false,
            detail: format!("{} {problem}", self.description),
        }
    }

    pub(super) fn evaluate_list(&self, variables: &Value) -> Result<Vec<Value>, TemplateError> {
        let items = self
            .evaluate_with(lists::IS_EACH, variables)
            .and_then(|list| {
                if list.is_undefined() || list.is_none() {
                    return Err(ErrorKind::UndefinedError.into());
                }
                if ![ValueKind::Seq, ValueKind::Iterable].contains(&list.kind()) {
                    return Err(invalid("is not a list of strings or objects"));
                }
                Ok(list.try_iter()?.collect())
            });
        items.map_err(|error| TemplateError::new(&self.description, &error))
    }
}

impl TemplateError {
    #[expect(clippy::wildcard_enum_match_arm, reason = "the enum is minijinja's")]
    fn new(subject: &str, error: &Error) -> Self {
        let problem = match error.kind() {
            ErrorKind::UndefinedError => filters::MISSING,
            ErrorKind::OutOfFuel => "exceeds the limit on work and output",
            INVALID => error.detail().unwrap_or_default(),
            kind => &format!("fails: {kind}"),
        };
        Self {
            is_missing: error.kind() == ErrorKind::UndefinedError,
            detail: format!("{subject} {problem}"),
        }
    }

    pub fn in_field(mut self, field: &str) -> RuleError {
        if super::RECIPIENT_FIELDS.contains(&field) && self.detail.ends_with(filters::NOT_SCALAR) {
            self.detail +=
                &format!(". For a list of recipients, write {field} = {{ each = \"event.NAME\" }}");
        }
        RuleError::Failed {
            field: field.to_owned(),
            detail: self.detail,
        }
    }
}

/// Returns the file that an instruction includes. `literal` is its last positional operand, if that is a constant
/// string, and `keywords` are its keyword arguments, if all are constant.
fn check_instruction(
    template: &str,
    instruction: &Instruction<'_>,
    literal: Option<&str>,
    keywords: Option<&Value>,
) -> Result<Option<String>, String> {
    use Instruction::{ApplyFilter, CallMethod, Include, LoadBlocks, PerformTest, StringConcat};
    let exists = |kind, name: &str| {
        BASE.empty_state()
            .perform_test(kind, &[name.into()])
            .is_ok_and(|it| it)
    };
    let locale = keywords.and_then(|it| it.get_attr("locale").ok());
    let locale = locale.as_ref().and_then(Value::as_str).unwrap_or("en");
    let with_zone = Some(3 + u16::from(keywords.is_some()));
    let problem = match (instruction, literal) {
        (ApplyFilter(name, ..), _) if !exists("filter", name) => {
            &format!("there is no filter `{name}`")
        }
        (PerformTest(name, ..), _) if !exists("test", name) => {
            &format!("there is no test `{name}`")
        }
        (ApplyFilter("date" | "amount", ..), _) if language::locale(locale).is_none() => {
            &format!("there is no data for the locale {locale:?}: use a tag such as de or pt-BR")
        }
        (ApplyFilter(filter, count, _), Some(zone))
            if [("date", with_zone), ("time", Some(2))].contains(&(*filter, *count))
                && filters::zone(zone).is_err() =>
        {
            &format!("{zone:?} is not an IANA time zone, such as Europe/Berlin")
        }
        (PerformTest("before" | "after", ..), Some(time))
            if filters::instant(&time.into(), None).is_err() =>
        {
            &format!("{time:?} is not a time with an offset, such as 2027-01-31T09:00:00Z")
        }
        (ApplyFilter(NUMBER, ..), Some(text)) if text.parse::<f64>().is_err() => {
            filters::NEEDS_NUMBERS
        }
        (
            CallMethod(
                "startswith" | "endswith" | "lower" | "upper" | "strip" | "split" | "get" | "items"
                | "strftime",
                _,
            ),
            _,
        ) => {
            "values have no methods: use a filter or a test, such as `| lower` or `is startingwith(…)`"
        }
        (StringConcat | ApplyFilter("join" | "format", ..), _) if is_key(template) => {
            "give each part its own placeholder, so that an empty one is noticed"
        }
        (Include(_) | LoadBlocks, Some(file)) if is_html(file) == is_html(template) => {
            return Ok(Some(beside(template, file)));
        }
        (Include(_) | LoadBlocks, Some(_)) => {
            "values are escaped only in .html files, so these and other files cannot include each other"
        }
        (Include(_) | LoadBlocks, None) => "the name of an included file must be a constant",
        _ => return Ok(None),
    };
    Err(problem.to_owned())
}

fn print(out: &mut Output, state: &mut State, value: &Value) -> Result<(), Error> {
    let is_empty = value.is_undefined() || value.as_str().is_some_and(|it| it.trim().is_empty());
    if is_empty && is_key(state.name()) {
        return Err(invalid(
            "is empty, so different events could share this key",
        ));
    }
    if value.kind() == ValueKind::Bool {
        return Ok(write!(out, "{}", value.is_true())?);
    }
    // Only `a if b` without an `else` is still undefined here.
    if !value.is_undefined() {
        filters::require_scalar(value)?;
    }
    if *state.auto_escape() == AutoEscape::Html && value.kind() == ValueKind::String {
        return Ok(write!(out, "{}", filters::escape(state, value)?)?);
    }
    minijinja::escape_formatter(out, state, value)
}

fn is_inline(name: &str) -> bool {
    name.ends_with(')')
}

fn is_key(name: &str) -> bool {
    name.ends_with("].key)")
}

fn is_html(name: &str) -> bool {
    name.ends_with(".html") || name.ends_with("].html)")
}

/// The path of a file that `template` includes.
pub(super) fn beside(template: &str, file: &str) -> String {
    let directory = template.rfind('/').map_or("", |end| &template[..=end]);
    format!("{directory}{file}")
}

fn syntax_error(name: &str, source: &str, error: &Error) -> String {
    let detail = error.detail().unwrap_or_default();
    let mut problem = format!("bad template: {detail}");
    // Pasted text has non-breaking spaces and typographic quotes, which look correct.
    let is_lookalike =
        |it: &char| !it.is_ascii() && (it.is_whitespace() || "\u{200b}‘’“”„".contains(*it));
    if detail == "unexpected character"
        && let Some(line) = source
            .lines()
            .nth(error.line().unwrap_or(1).saturating_sub(1))
        && let Some(found) = line.chars().find(is_lookalike)
    {
        let code = u32::from(found);
        problem +=
            &format!(" (the line has U+{code:04X}; expressions need plain spaces and quotes)");
    }
    in_file(name, error.line(), &problem)
}

/// Adds the location in a file. A configuration error already has that of its key.
fn in_file(name: &str, line: Option<usize>, problem: &str) -> String {
    if is_inline(name) {
        return problem.to_owned();
    }
    format!("{name}:{}: {problem}", line.unwrap_or(1))
}
