//! Keys with an empty segment, such as `in//2024/z.csv`, which clouds allow and object_store's paths do not.
//!
//! In a path, a placeholder stands for each empty segment. The transport puts it into listings before object_store
//! parses them, and the cloud's store takes it out again for each request.

use object_store::path::{Error, Path};

/// XML does not allow this character, so no key of a listing has it.
const PLACEHOLDER: &str = "\u{ffff}";
/// The elements that hold keys in the listings of S3, Google Cloud Storage and Azure.
const ELEMENTS: [&str; 3] = ["Key>", "Prefix>", "Name>"];

/// Returns the key of a path as the store has it, for messages.
pub fn key_of(path: &Path) -> String {
    path.as_ref().replace(PLACEHOLDER, "")
}

/// Returns a key in the form that a path can have.
pub(crate) fn with_placeholders(key: &str) -> String {
    let filled = format!("/{PLACEHOLDER}/");
    // Neighbouring empty segments share a slash, so one pass fills only every other.
    key.replace("//", &filled).replace("//", &filled)
}

/// Returns the XML of a listing with placeholders in its keys.
pub(crate) fn listing_with_placeholders(xml: &str) -> String {
    let elements = xml.split('<').map(|element| {
        let has_key = ELEMENTS.iter().any(|name| element.starts_with(name));
        if has_key { with_placeholders(element) } else { element.to_owned() }
    });
    elements.collect::<Vec<_>>().join("<")
}

/// Returns the path by which object_store requests an object. It is good for nothing else.
pub(crate) fn without_placeholders(path: &Path) -> object_store::Result<Path> {
    if !path.as_ref().contains(PLACEHOLDER) {
        return Ok(path.clone());
    }
    // No path can begin with a slash, and without it the request would be for another object.
    if path.as_ref().starts_with(PLACEHOLDER) {
        return Err(Error::EmptySegment { path: key_of(path) }.into());
    }
    // Unlike parsing, joining accepts an empty segment.
    Ok(path.parts().fold(Path::default(), |joined, part| {
        if part.as_ref() == PLACEHOLDER { joined.join("") } else { joined.join(part) }
    }))
}

/// Returns whether a key ends in two slashes or more, so that it names a folder.
pub(crate) fn ends_with_placeholder(path: &Path) -> bool {
    path.filename() == Some(PLACEHOLDER)
}
