//! Import cycles between the modules of one folder. The layer table rules them out between folders.

use std::collections::{BTreeMap, BTreeSet};

use super::paths::{Source, sources};

type Module = Vec<String>;

#[test]
fn no_modules_import_each_other_in_a_cycle() {
    let sources = sources();
    let modules: BTreeSet<_> = sources.iter().map(Source::module).collect();
    let mut imports: BTreeMap<Module, BTreeSet<Module>> = BTreeMap::new();
    for source in sources {
        // Paths in an inline test module would be resolved one level too high.
        let source = Source { text: source.text.split("#[cfg(test)]").next().unwrap().to_owned(), ..source };
        let own = source.module();
        for path in source.paths() {
            let common = own.iter().zip(&path.words).take_while(|(a, b)| a == b).count();
            if let (Some(from), Some(to)) = (own.get(..=common), path.words.get(..=common))
                && modules.contains(to)
            {
                imports.entry(from.to_vec()).or_default().insert(to.to_vec());
            }
        }
    }
    assert!(imports.len() > modules.len() / 2, "too few imports were recognised");
    // Only cycles, and the modules that import them, survive the repeated removal of leaves.
    while let Some((leaf, _)) = imports.iter().find(|(_, used)| used.iter().all(|other| !imports.contains_key(other))) {
        imports.remove(&leaf.clone());
    }
    assert_eq!(imports.keys().map(|module| module.join("::")).collect::<Vec<_>>(), Vec::<String>::new());
}
