//! A flame graph without a script: threads at the top, each function below its caller, and as wide
//! as its share of the time. A browser shows the whole name of the function under the pointer.

use std::collections::BTreeMap;

use super::Profile;

/// Sizes in pixels.
const WIDTH: f64 = 1_400.0;
const ROW_HEIGHT: usize = 17;
const HEADING_HEIGHT: usize = 34;
const LETTER_WIDTH: f64 = 6.7;

/// Narrower functions are left out, which bounds the size of a long profile's picture.
const BOX_WIDTH_MIN: f64 = 0.4;

/// The colours of code by its origin, which a word of its name tells. The first match counts.
const ORIGINS: [(&str, &str, &str); 3] = [
    ("pontoon", "Pontoon", "#f5b971"),
    ("rocksdb", "RocksDB", "#a5d6a0"),
    ("", "libraries and the system", "#b9d3e8"),
];
const THREAD_COLOUR: &str = "#d5d9de";

/// A function as called on one path.
#[derive(Default)]
struct Call<'a> {
    ns: u64,
    callees: BTreeMap<&'a str, Call<'a>>,
}

struct Picture {
    total_ns: u64,
    boxes: String,
    rows: usize,
}

pub(super) fn draw(profile: &Profile) -> String {
    let mut root = Call::default();
    for (stack, weight) in &profile.stacks {
        root.ns += weight.ns;
        let mut call = &mut root;
        for name in stack {
            call = call.callees.entry(name).or_default();
            call.ns += weight.ns;
        }
    }
    let mut picture = Picture { total_ns: root.ns.max(1), boxes: String::new(), rows: 0 };
    picture.add_callees(&root, 0.0, 0);
    let samples: u64 = profile.stacks.values().map(|weight| weight.samples).sum();
    let (used, seconds) = (root.ns as f64 / 1e9, profile.duration.as_secs());
    let height = HEADING_HEIGHT + ROW_HEIGHT * picture.rows;
    let legend = ORIGINS
        .map(|(_, origin, colour)| format!(r#"<tspan dx="16" fill="{colour}">■</tspan> {origin}"#));
    format!(
        r#"<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}"
font-family="monospace" font-size="11"><title>Processor time</title>
<rect width="100%" height="100%" fill="white"/>
<text x="4" y="21" font-size="13">{used:.2} s of processor time in {seconds} s, {samples} samples
{}</text>
{}</svg>
"#,
        legend.concat(),
        picture.boxes
    )
}

impl Picture {
    fn add_callees(&mut self, caller: &Call<'_>, mut x: f64, row: usize) {
        for (name, call) in &caller.callees {
            let share = call.ns as f64 / self.total_ns as f64;
            let width = share * WIDTH;
            if width >= BOX_WIDTH_MIN {
                let y = HEADING_HEIGHT + row * ROW_HEIGHT;
                let origin = ORIGINS.iter().find(|(word, ..)| name.contains(word));
                let colour = origin.filter(|_| row > 0).map_or(THREAD_COLOUR, |origin| origin.2);
                let (whole, label) = (escape(name), escape(&label(name, width)));
                let (ms, percent) = (call.ns / 1_000_000, 100.0 * share);
                self.boxes += &format!(
                    "<g><title>{whole}: {ms} ms, {percent:.1} %</title><rect x=\"{x:.1}\" \
                     y=\"{y}\" width=\"{width:.1}\" height=\"{ROW_HEIGHT}\" fill=\"{colour}\" \
                     stroke=\"white\" stroke-width=\".5\"/><text x=\"{x:.1}\" y=\"{y}\" dx=\"3\" \
                     dy=\"12\">{label}</text></g>\n"
                );
                self.rows = self.rows.max(row + 1);
                self.add_callees(call, x, row + 1);
            }
            x += width;
        }
    }
}

/// The end of the name, which says more than the path before it.
fn label(name: &str, width: f64) -> String {
    let (room, length) = (((width - 4.0) / LETTER_WIDTH) as usize, name.chars().count());
    match room {
        _ if length <= room => name.to_owned(),
        0..4 => String::new(),
        _ => ['…'].into_iter().chain(name.chars().skip(length + 1 - room)).collect(),
    }
}

fn escape(text: &str) -> String {
    let text = text.replace(char::is_control, " ");
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}
