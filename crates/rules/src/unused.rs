//! Finds the template files and blocks that no event can use.

use std::collections::BTreeSet;

use minijinja::Environment;
use minijinja::machinery::{Instruction, Instructions, get_compiled_template};

use super::templates::beside;
use super::{FieldTemplate, Rules};
use nuncio_toml::values::nearest;

/// Takes the rules of all channels, since they may share files.
pub fn warnings(channels: &[&Rules]) -> BTreeSet<String> {
    let (mut warnings, mut chosen, mut others) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
    for rules in channels {
        warnings.extend(unused_blocks(rules.templates.environment()));
        for rule in &rules.rules {
            let possible = rules.possible_languages(rule);
            for (language, fields) in &rule.files {
                for (_, template) in fields {
                    let FieldTemplate::Text(file) = template else {
                        continue;
                    };
                    // The default's files are required.
                    if language.is_empty() || possible.contains(language) {
                        chosen.insert(file);
                    } else {
                        others.push((file, &rule.location));
                    }
                }
            }
        }
    }
    others.retain(|(file, _)| !chosen.contains(file));
    warnings.extend(others.into_iter().map(|(file, rule)| {
        format!("{file} is never chosen: give {rule} a `language` from the event, such as \"{{{{ event.locale }}}}\"")
    }));
    warnings
}

/// A warning for each block of a template that its layouts never show.
fn unused_blocks(environment: &Environment<'_>) -> Vec<String> {
    let mut warnings = Vec::new();
    for (name, template) in environment.templates() {
        let shown = shown_blocks(environment, name);
        for block in get_compiled_template(&template).blocks.keys() {
            if !shown.contains(*block) {
                let close = nearest(block, shown.iter().map(String::as_str));
                let hint = close.map_or(String::new(), |it| format!(", did you mean `{it}`?"));
                warnings.push(format!(
                    "{name}: its layout never shows the block `{block}`{hint}"
                ));
            }
        }
    }
    warnings
}

/// The blocks of the outermost layout, and those inside a block that is shown.
fn shown_blocks(environment: &Environment<'_>, name: &str) -> BTreeSet<String> {
    let (mut pending, mut visited) = (vec![name.to_owned()], BTreeSet::new());
    let (mut to_show, mut nested) = (Vec::new(), Vec::new());
    while let Some(name) = pending.pop() {
        let template = environment.get_template(&name);
        let (Ok(template), true) = (template, visited.insert(name.clone())) else {
            continue;
        };
        let compiled = get_compiled_template(&template);
        let layouts = layouts(&compiled.instructions);
        if layouts.is_empty() {
            to_show.extend(called_blocks(&compiled.instructions));
        }
        pending.extend(layouts.iter().map(|file| beside(&name, file)));
        for (block, body) in &compiled.blocks {
            nested.push(((*block).to_owned(), called_blocks(body)));
        }
    }
    let mut shown = BTreeSet::new();
    while let Some(block) = to_show.pop() {
        to_show.extend(
            nested
                .extract_if(.., |(outer, _)| *outer == block)
                .flat_map(|(_, inner)| inner),
        );
        shown.insert(block);
    }
    shown
}

/// The files that a template extends. There are several if it chooses one with `if`.
fn layouts(body: &Instructions<'_>) -> Vec<String> {
    let mut files = Vec::new();
    for pair in (0..).map_while(|index| body.get(index).zip(body.get(index + 1))) {
        if let (Instruction::LoadConst(file), Instruction::LoadBlocks) = pair {
            files.push(file.to_string());
        }
    }
    files
}

fn called_blocks(body: &Instructions<'_>) -> Vec<String> {
    let mut blocks = Vec::new();
    for instruction in (0..).map_while(|index| body.get(index)) {
        if let Instruction::CallBlock(name) = instruction {
            blocks.push((*name).to_owned());
        }
    }
    blocks
}
