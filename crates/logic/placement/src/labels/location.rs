//! Where a store is, by its labels, and how far two of them are apart.

use proto::metapb;

/// One level of locations counts so much more than all below it: the pairs of nine replicas.
const LEVEL: u64 = 100;

/// A store's values of the location labels, from the widest to the narrowest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Location(Vec<Option<String>>);

impl Location {
    /// The location that a store's labels tell. Letters are the same in any case.
    pub(crate) fn of(labels: &[metapb::StoreLabel], names: &[String]) -> Self {
        let value = |name: &String| {
            let label = labels.iter().find(|label| label.key.eq_ignore_ascii_case(name))?;
            Some(label.value.to_lowercase()).filter(|value| !value.is_empty())
        };
        Self(names.iter().map(value).collect())
    }

    /// The widest label in which both have a value and these differ.
    pub(crate) fn parted_at(&self, other: &Self) -> Option<usize> {
        let differ =
            |(a, b): (&Option<String>, &Option<String>)| a.is_some() && b.is_some() && a != b;
        self.0.iter().zip(&other.0).position(differ)
    }

    /// How far apart the two are: 0 in the same location.
    pub(crate) fn distance(&self, other: &Self) -> u64 {
        let steps = |at: usize| self.0.len() - 1 - at;
        self.parted_at(other).map_or(0, |at| LEVEL.pow(steps(at) as u32))
    }

    /// Whether the store has a value for every label.
    pub(crate) fn is_known(&self) -> bool {
        self.0.iter().all(Option::is_some)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn location(values: &[&str]) -> Location {
        let value = |value: &&str| Some((*value).to_owned()).filter(|value| !value.is_empty());
        Location(values.iter().map(value).collect())
    }

    #[test]
    fn the_widest_difference_counts() {
        let [ax, ay, b, none] =
            [["a", "x"], ["a", "y"], ["b", "x"], ["", ""]].map(|v| location(&v));
        assert_eq!([ax.distance(&ay), ax.distance(&b), ay.distance(&b)], [1, 100, 100]);
        assert_eq!([ax.distance(&ax), ax.distance(&none), none.distance(&b)], [0, 0, 0]);
        assert!(ax.is_known() && !location(&["a", ""]).is_known());
    }

    #[test]
    fn letters_are_the_same_in_any_case() {
        let label =
            |key: &str, value: &str| metapb::StoreLabel { key: key.into(), value: value.into() };
        let names = ["zone".to_owned(), "host".to_owned()];
        let labels = [label("Zone", "EU"), label("disk", "ssd")];
        assert_eq!(Location::of(&labels, &names), location(&["eu", ""]));
    }
}
