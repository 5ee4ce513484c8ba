//! The list filters, as the expression of an `each` needs them. Elsewhere they are minijinja's.
//!
//! Those take null for an empty list, and find nothing under a misspelled name. An empty list of recipients skips its event,
//! so a strict evaluation rules out both first.

use std::borrow::Cow;

use minijinja::value::{Rest, ValueOrKwargs};
use minijinja::{Environment, Error, ErrorKind, State, Value, filters};

/// The variable by which filters recognize an `each`. No template can spell it.
pub(super) const IS_EACH: &str = "is each";

/// Likewise for its strict evaluation.
pub(super) const IS_STRICT: &str = "is strict";

pub(super) fn add_filters(environment: &mut Environment<'static>) {
    for (name, filter) in [
        ("map", Value::from_function(map)),
        ("selectattr", Value::from_function(selectattr)),
        ("rejectattr", Value::from_function(filters::rejectattr)),
        ("select", Value::from_function(filters::select)),
        ("reject", Value::from_function(filters::reject)),
        ("list", Value::from_function(filters::list)),
        ("unique", Value::from_function(filters::unique)),
        ("sort", Value::from_function(filters::sort)),
    ] {
        environment.add_filter(
            name,
            move |state: &mut State, arguments: Rest<ValueOrKwargs>| {
                let arguments = arguments.into_values();
                if arguments.first().is_some_and(Value::is_none) && is_strict(state) {
                    return Err(ErrorKind::UndefinedError.into());
                }
                filter.call(state, &arguments)
            },
        );
    }
}

fn is_strict(state: &State) -> bool {
    state.lookup(IS_STRICT).is_some()
}

/// An entry that lacks what `map` needs becomes missing, and so fails alone, unless all do.
fn map(
    state: &mut State,
    list: Value,
    arguments: Rest<ValueOrKwargs>,
) -> Result<Vec<Value>, Error> {
    let is_strict = is_strict(state);
    if !is_strict && state.lookup(IS_EACH).is_none() || !list.is_true() {
        return filters::map(state, list, arguments);
    }
    let (mut mapped, mut has_failed) = (Vec::new(), false);
    for entry in list.try_iter()? {
        match filters::map(state, vec![entry].into(), Rest(arguments.0.clone())) {
            Err(error) if error.kind() == ErrorKind::UndefinedError => {
                has_failed = true;
                mapped.push(Value::UNDEFINED);
            }
            result => mapped.extend(result?),
        }
    }
    if (has_failed || is_strict) && mapped.iter().all(Value::is_undefined) {
        return Err(ErrorKind::UndefinedError.into());
    }
    Ok(mapped)
}

/// In a strict evaluation, some entry must have the attribute.
fn selectattr(
    state: &mut State,
    list: Value,
    attribute: Cow<'_, str>,
    test: Option<Cow<'_, str>>,
    arguments: Rest<ValueOrKwargs>,
) -> Result<Vec<Value>, Error> {
    let expects_absence = matches!(test.as_deref(), Some("defined" | "undefined"));
    if is_strict(state) && list.is_true() && !expects_absence {
        let defined = Some("defined".into());
        let found = filters::selectattr(
            state,
            list.clone(),
            attribute.clone(),
            defined,
            Rest(Vec::new()),
        )?;
        if found.is_empty() {
            return Err(ErrorKind::UndefinedError.into());
        }
    }
    filters::selectattr(state, list, attribute, test, arguments)
}
