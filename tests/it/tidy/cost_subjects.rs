//! Checks that `scripts/suites/cost` has a request for every Kafka API and every HTTP route.

use super::{read_file, repository_root};

fn assert_all_have_forms(names: impl IntoIterator<Item = String>) {
    let subjects = read_file(&repository_root().join("tests/system/cost/subjects.py"));
    let has_form = |name: &String| subjects.contains(&format!("\n    \"{name}\": "));
    let (with_form, without_form): (Vec<_>, Vec<_>) = names.into_iter().partition(has_form);
    assert!(without_form.is_empty(), "add {without_form:?} to tests/system/cost/subjects.py");
    assert!(with_form.len() > 50, "only these were found: {with_form:?}");
}

#[test]
fn every_api_has_a_form() {
    assert_all_have_forms(yakt_core::api::TABLE.iter().map(|api| format!("{:?}", api.key)));
}

#[test]
fn every_route_has_a_form() {
    let table = read_file(&repository_root().join("src/yakt/http.rs"));
    let mut routes = Vec::new();
    let mut method = String::new();
    for line in table.lines().map(str::trim) {
        let Some((call, arguments)) = line.split_once("(\"") else { continue };
        if let Some(name) = call.strip_prefix("Route::") {
            method = name.to_uppercase();
        } else if call != ".with_alias" {
            continue;
        }
        let path = arguments.split('"').next().unwrap();
        routes.push(format!("{method} {path}"));
    }
    assert_all_have_forms(routes);
}
