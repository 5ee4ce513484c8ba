//! An operator who submits the forms of HTML pages with their hidden fields, and follows redirects.

use regex::Regex;

use super::{ConsoleClient, Response};

pub struct Operator<'a> {
    console: &'a ConsoleClient,
    authorization: String,
}

/// A form as its page showed it. It can be submitted later, and more than once.
pub struct Form {
    action: String,
    fields: Vec<(String, String)>,
}

impl<'a> Operator<'a> {
    /// The user must have a [`super::token_config`].
    pub fn new(console: &'a ConsoleClient, name: &str) -> Self {
        let authorization = format!("Bearer {}", name.repeat(2));
        Self {
            console,
            authorization,
        }
    }

    pub async fn open(&self, path: &str) -> String {
        let headers = [("authorization", &*self.authorization)];
        let page = self.console.get(path, &headers).await;
        assert_eq!(page.status, 200, "{path}: {}", page.text);
        page.text
    }

    /// The form with this button on the page at `path`.
    pub async fn form(&self, path: &str, button: &str) -> Form {
        Form::on(&self.open(path).await, button)
    }

    /// What the operator has `typed` replaces the values on the page.
    pub async fn post(&self, form: &Form, typed: &[(&str, &str)]) -> Response {
        let shown = form.fields.iter().map(|(name, value)| (&**name, &**value));
        let shown = shown.filter(|(name, _)| typed.iter().all(|it| it.0 != *name));
        let fields = Vec::from_iter(shown.chain(typed.iter().copied()));
        let headers = [("authorization", &*self.authorization)];
        self.console.post(&form.action, &headers, &fields).await
    }

    /// Returns the URL to which the form redirects.
    pub async fn redirect(&self, form: &Form, typed: &[(&str, &str)]) -> String {
        let response = self.post(form, typed).await;
        assert_eq!(response.status, 303, "{}", response.text);
        response.header("location").to_owned()
    }

    /// Submits the form with a reason, and returns the page after its redirect.
    pub async fn submit(&self, form: &Form) -> String {
        let url = self.redirect(form, &[("reason", "ticket 7")]).await;
        self.open(&url).await
    }
}

impl Form {
    pub fn on(page: &str, button: &str) -> Self {
        let label = format!(">{button}</button>");
        let mut forms = page
            .split("<form")
            .filter_map(|it| it.split_once("</form>"));
        let (html, _) = forms
            .find(|(html, _)| html.contains(&label))
            .unwrap_or_else(|| panic!("no form has the button {button}: {page}"));
        let decode = |text: &str| text.replace("&#x2f;", "/").replace("&amp;", "&");
        let action = Regex::new(r#"action="([^"]*)""#).unwrap();
        let input =
            Regex::new(r#"<input (?:type="hidden" )?name="(\w+)" value="([^"]*)""#).unwrap();
        let fields = input.captures_iter(html);
        Self {
            action: decode(&action.captures(html).expect("an action")[1]),
            fields: fields
                .map(|it| (it[1].to_owned(), decode(&it[2])))
                .collect(),
        }
    }

    /// A form that no page has shown, such as one with a typed filter.
    pub fn new(action: &str, fields: &[(&str, &str)]) -> Self {
        let fields = fields.iter().map(|it| (it.0.to_owned(), it.1.to_owned()));
        Self {
            action: action.to_owned(),
            fields: fields.collect(),
        }
    }
}

#[track_caller]
pub fn assert_shows(page: &str, texts: &[&str]) {
    for text in texts {
        assert!(page.contains(text), "no {text:?} in {page}");
    }
}
