//! What `check` says about templates that render, but probably not as intended.

use std::collections::BTreeSet;

use minijinja::Template;
use minijinja::machinery::{Instruction, get_compiled_template};

use super::language::{self, AmountFormat};
use super::operands::{FACTOR, MIXED, has_check};
use super::scope::Scope;
use super::{FieldTemplate, Rules};

pub fn warnings(rules: &Rules) -> BTreeSet<String> {
    let (environment, mut warnings) = (rules.templates.environment(), BTreeSet::new());
    let mut unclear = Vec::new();
    for (name, template) in environment.templates() {
        let repeats = Scope::of(name).is_identity && has_check(template.source(), FACTOR);
        unclear.extend((repeats || has_check(template.source(), MIXED)).then_some(name));
    }
    for rule in &rules.rules {
        let expressions = rule.when.iter().chain(&rule.data);
        unclear.extend(
            expressions
                .filter(|it| it.is_unclear)
                .map(|it| &*it.description),
        );
        for (tag, fields) in &rule.files {
            for (_, field) in fields {
                if let FieldTemplate::Text(file) = field
                    && let Ok(template) = environment.get_template(file)
                {
                    warnings.extend(missing_locales(&template, tag));
                }
            }
        }
    }
    warnings.extend(unclear.into_iter().map(|name| {
        format!(
            "{name}: `~` beside arithmetic or a comparison needs parentheses, as in `(a * b) ~ c`. If they change a key \
             or a recipient, replayed events are no longer duplicates"
        )
    }));
    warnings
}

/// Suggests `locale` where the file of another language prints English names or separators.
fn missing_locales(template: &Template<'_, '_>, tag: &str) -> Vec<String> {
    let is_english = tag.split('-').next() == Some("en");
    let Some(locale) = language::locale(tag).filter(|_| !is_english) else {
        return Vec::new();
    };
    let has_own_amounts = AmountFormat::of(locale) != AmountFormat::ENGLISH;
    let (compiled, mut warnings) = (get_compiled_template(template), Vec::new());
    for block in compiled.blocks.values().chain([&compiled.instructions]) {
        let (mut has_names, mut has_keywords) = (false, false);
        for (index, instruction) in (0..).map_while(|index| Some((index, block.get(index)?))) {
            if let Instruction::ApplyFilter(filter, arguments, _) = instruction
                && !has_keywords
                && (*filter == "date" && has_names
                    || *filter == "amount" && has_own_amounts && matches!(arguments, Some(1 | 2)))
            {
                let (file, line) = (template.name(), block.get_line(index).unwrap_or(1));
                warnings.push(format!(
                    "{file}:{line}: `{filter}` prints English: add the argument locale='{tag}'"
                ));
            }
            has_keywords = matches!(instruction, Instruction::BuildKwargs(_));
            if let Instruction::LoadConst(value) = instruction {
                has_keywords = value.is_kwargs();
                let format = value.as_str().filter(|text| text.contains('%'));
                has_names = format.map_or(has_names, language::has_names);
            }
        }
    }
    warnings
}
