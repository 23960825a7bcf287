//! Joins the modules of the web console into one script. The browser could load them itself, but over HTTP/1 it opens six
//! connections and spends milliseconds on each request, so 30 files would take longer than all the rest of the first screen.
//!
//! Each module becomes a function that returns its exports, and loses the JSDoc comments that have lines of their
//! own, which are a sixth of the download. Imports and exports must begin a line, or be the list of a minified library.
//! Imports must not form a cycle.

use std::fmt::Write;

use anyhow::{Context, Result, ensure};
use regex::{Captures, Regex};

/// Longest chain of imports. A cycle exceeds it.
const DEPTH_MAX: usize = 32;

/// The module `main` with all that it imports. `modules`: the name and the text of each file.
pub(super) fn bundle_modules(main: &str, modules: &[(&str, &str)]) -> Result<String> {
    let mut script = ConsoleScript {
        modules,
        import_regex: Regex::new(r#"(?m)^import\s*(?:\{([^}]*)\}|(\w+))\s*from\s*"\./([^"]+)";"#)?,
        export_declaration_regex: Regex::new(
            r"(?m)^export ((?:const|class|function|async function) (\w+))",
        )?,
        export_list_regex: Regex::new(r"\bexport\{([^}]*)\};")?,
        bundled_modules: Vec::new(),
        bundled_text: "const modules = {};\n".to_owned(),
    };
    script.add_module(main, 0)?;
    let comment_regex = Regex::new(r"(?m)^ */\*\*[^*]*\*+([^/*][^*]*\*+)*/\n")?;
    Ok(comment_regex.replace_all(&script.bundled_text, "").into_owned())
}

struct ConsoleScript<'a> {
    modules: &'a [(&'a str, &'a str)],
    import_regex: Regex,
    export_declaration_regex: Regex,
    export_list_regex: Regex,
    /// The names of the modules in `text`.
    bundled_modules: Vec<String>,
    bundled_text: String,
}

impl ConsoleScript<'_> {
    /// Appends a module behind those that it imports.
    fn add_module(&mut self, name: &str, depth: usize) -> Result<()> {
        if self.bundled_modules.iter().any(|module| module == name) {
            return Ok(());
        }
        ensure!(depth < DEPTH_MAX, "the imports of {name} form a cycle");
        let module = self.modules.iter().find(|(module_name, _)| *module_name == name);
        let (_, text) = module.with_context(|| format!("the console has no module {name}"))?;
        let folder = name.rfind('/').map_or("", |end| &name[..=end]);
        let (mut imports, mut exports) = (Vec::new(), Vec::new());
        let text = self.import_regex.replace_all(text, |captures: &Captures<'_>| {
            let names = captures.get(1).map(|names| names.as_str().replace(" as ", ": "));
            let names = names.unwrap_or_else(|| format!("default: {}", &captures[2]));
            let from = format!("{folder}{}", &captures[3]);
            let line = format!("const {{{names}}} = modules[{from:?}];");
            imports.push(from);
            line
        });
        let text = self.export_declaration_regex.replace_all(&text, |captures: &Captures<'_>| {
            exports.push(captures[2].to_owned());
            captures[1].to_owned()
        });
        let text = self.export_list_regex.replace(&text, |captures: &Captures<'_>| {
            let pairs = captures[1].split(',').filter_map(|pair| pair.split_once(" as "));
            exports.extend(
                pairs.map(|(local_name, exported_name)| format!("{exported_name}: {local_name}")),
            );
            ""
        });
        let text = match text.split_once("export default ") {
            Some((text_before, value)) => {
                exports.push("default: exported".to_owned());
                format!("{text_before}const exported = {value}")
            }
            None => text.into_owned(),
        };
        let is_unsupported =
            |line: &&str| line.starts_with("import ") || line.starts_with("export ");
        let unsupported_line = text.lines().find(is_unsupported);
        ensure!(
            unsupported_line.is_none(),
            "{name}: this form is not supported: {unsupported_line:?}"
        );
        for import in imports {
            self.add_module(&import, depth + 1)?;
        }
        let exports = exports.join(", ");
        writeln!(
            self.bundled_text,
            "modules[{name:?}] = (function () {{\n{text}\nreturn {{ {exports} }};\n}})();"
        )?;
        self.bundled_modules.push(name.to_owned());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn only_comments_on_lines_of_their_own_are_left_out() {
        let kept = "  /** @type {A} */ (a).b = 1;\nf(/** @type {B} */ c);\n";
        let module = format!("/**\n * One * two.\n */\n{kept}  /** Three. **/\n");
        let script = bundle_modules("main.js", &[("main.js", &module)]).unwrap();
        assert!(script.contains(kept), "{script}");
        assert!(!script.contains("One") && !script.contains("Three"), "{script}");
    }

    #[test]
    fn module_is_emitted_after_its_imports() {
        let main = "import { a, b as c } from \"./lib/a.js\";\nimport d from \"./lib/d.js\";\nexport const e = a;";
        let modules = [
            ("main.js", main),
            ("lib/a.js", r#"import{x as n}from"./d.js";var t,r;export{t as a,r as b};"#),
            ("lib/d.js", "var t;export default function(){}"),
        ];
        expect![[r#"
            const modules = {};
            modules["lib/d.js"] = (function () {
            var t;const exported = function(){}
            return { default: exported };
            })();
            modules["lib/a.js"] = (function () {
            const {x: n} = modules["lib/d.js"];var t,r;
            return { a: t, b: r };
            })();
            modules["main.js"] = (function () {
            const { a, b: c } = modules["lib/a.js"];
            const {default: d} = modules["lib/d.js"];
            const e = a;
            return { e };
            })();
        "#]]
        .assert_eq(&bundle_modules("main.js", &modules).unwrap());
    }

    #[test]
    fn unsupported_imports_and_exports_are_rejected() {
        for (text, error) in [
            ("import { a } from \"./main.js\";", "form a cycle"),
            ("import { a } from \"./other.js\";", "no module other.js"),
            ("import * as a from \"./main.js\";", "not supported"),
            ("export let a = 1;", "not supported"),
        ] {
            let message = bundle_modules("main.js", &[("main.js", text)]).unwrap_err().to_string();
            assert!(message.contains(error), "{text}: {message}");
        }
    }
}
