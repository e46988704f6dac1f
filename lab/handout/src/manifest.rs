//! Reads the manifests of packages.

use toml::de::DeTable;

/// The name of the package in the text of a `Cargo.toml`. `None` if it has none, or is malformed.
pub fn package_name(manifest: &str) -> Option<String> {
    let table = DeTable::parse(manifest).ok()?;
    let name = table.get_ref().get("package")?.get_ref().get("name")?;
    Some(name.get_ref().as_str()?.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_may_be_written_in_any_way_that_cargo_accepts() {
        for manifest in [
            "[package]\nname = \"raft\"",
            "[lib]\nname = \"other\"\n[ package ]\r\nname='raft' # mine\r\n",
            "package.name = \"raft\"",
        ] {
            assert_eq!(package_name(manifest).as_deref(), Some("raft"), "{manifest}");
        }
        assert_eq!(package_name("# [package]\n[[bin]]\nname = \"raft\""), None);
    }
}
