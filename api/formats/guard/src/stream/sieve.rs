//! Applies patterns to a model's stream.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
};

use super::{
    Event, WAITING_BYTES_MAX,
    envelope::Envelope,
    pieces::{Filter, Lane, Pieces, SHAPE},
};
use crate::{
    Error, Scanner, escapes,
    nested::Nested,
    scanner::Edit,
    window::{End, Window},
};

const LANES_MAX: usize = 1024;

/// Holds each event until no later one can change its texts.
pub struct Sieve {
    scanner: Scanner,
    places: BTreeMap<Lane, usize>,
    lanes: Vec<Reader>,
    /// The places of those with undecided text.
    open: Vec<usize>,
    waiting: VecDeque<(Event, Vec<Slot>)>,
    waiting_bytes: usize,
    /// That of the last event.
    envelope: Option<Envelope>,
    filter: Filter,
}

/// Reads a lane.
struct Reader {
    lane: Lane,
    text: Kind,
    length: usize,
    decided: usize,
    /// Those that waiting events still need.
    edits: VecDeque<Edit>,
}

enum Kind {
    Plain(Window),
    Json(Nested),
}

/// A text of a waiting event that may change, with where it is written.
enum Slot {
    Changed(Range<usize>, String),
    /// It is `text` from `start` on of the lane at this place.
    Piece {
        written: Range<usize>,
        place: usize,
        start: usize,
        text: String,
    },
}

impl Reader {
    fn push(&mut self, scanner: &mut Scanner, piece: &str, end: End) -> Result<(), Error> {
        let mut edits = Vec::new();
        self.length += piece.len();
        self.decided = match &mut self.text {
            Kind::Plain(window) => window.push(scanner, piece, end, &mut edits)?,
            Kind::Json(nested) => nested.push(scanner, piece, end, &mut edits)?,
        };
        for edit in edits {
            self.edits.push_back(edit);
        }
        Ok(())
    }

    /// The piece that begins at `start`, with its edits; `None` if it has none.
    fn take(&mut self, start: usize, piece: &str) -> Option<String> {
        let (end, mut out, mut copied) = (start + piece.len(), None::<String>, 0);
        while let Some(Edit { range, text }) = self.edits.front_mut().filter(|edit| edit.range.start < end) {
            out.get_or_insert_default()
                .extend([&piece[copied..range.start.saturating_sub(start)], &std::mem::take(text)]);
            copied = range.end.min(end) - start;
            if range.end > end {
                break;
            }
            self.edits.pop_front();
        }
        out.map(|out| out + &piece[copied..])
    }
}

impl Sieve {
    /// For one stream.
    pub fn new(scanner: Scanner) -> Self {
        Self {
            scanner,
            places: BTreeMap::new(),
            lanes: Vec::new(),
            open: Vec::new(),
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            envelope: None,
            filter: Filter::default(),
        }
    }

    /// Whether it has replaced or dropped anything.
    pub fn has_changed(&self) -> bool {
        self.scanner.has_changed() || self.filter.has_dropped
    }

    /// About how much memory it holds.
    pub fn held_bytes(&self) -> usize {
        self.waiting_bytes + self.lanes.len() * size_of::<Reader>()
    }

    /// Takes the next event, or `None` at the stream's end, and adds those that are decided now to `out`.
    ///
    /// # Errors
    /// If a text is denied or can't be read. The stream ends then, without the waiting events.
    pub fn push(&mut self, event: Option<Event>, out: &mut Vec<Event>) -> Result<(), Error> {
        match event {
            Some(event) if event.is_filler => out.push(event),
            Some(_) if self.waiting_bytes > WAITING_BYTES_MAX => {
                return Err(Error::Unreadable("more than 8 MiB of events wait for the end of a possible match"));
            }
            Some(mut event) => {
                let Some(slots) = self.read(&mut event)? else { return Ok(()) };
                if slots.is_empty() && self.waiting.is_empty() {
                    out.push(event);
                    return Ok(());
                }
                self.waiting_bytes += event.size() + size_of_val(&slots[..]);
                self.waiting.push_back((event, slots));
            }
            None => self.pause(|_| true)?,
        }
        let is_decided = |lanes: &[Reader], slot: &Slot| match slot {
            Slot::Piece { place, start, text, .. } => start + text.len() <= lanes[*place].decided,
            Slot::Changed(..) => true,
        };
        while let Some((event, slots)) =
            self.waiting.pop_front_if(|(_, slots)| slots.iter().all(|slot| is_decided(&self.lanes, slot)))
        {
            self.waiting_bytes -= event.size() + size_of_val(&slots[..]);
            let changes = slots.into_iter().filter_map(|slot| match slot {
                Slot::Changed(written, text) => Some((written, text)),
                Slot::Piece { written, place, start, text } => {
                    Some((written, escapes::encode(&self.lanes[place].take(start, &text)?)))
                }
            });
            out.push(event.with(changes));
        }
        Ok(())
    }

    /// `None` if the event is dropped.
    fn read(&mut self, event: &mut Event) -> Result<Option<Vec<Slot>>, Error> {
        if let Some(envelope) = &self.envelope
            && let Some((text, written)) = envelope.text_of(event)
        {
            let slot = self.add(envelope.place, written, &escapes::decode(text, true).0)?;
            event.is_repeated = true;
            return Ok(Some(slot.map_or_else(Vec::new, |slot| vec![slot])));
        }
        self.envelope = None;
        let pieces = Pieces::of(event)?;
        if !self.filter.keeps(&pieces)? {
            return Ok(None);
        }

        let mut slots = Vec::new();
        for (text, lane) in &pieces.texts {
            let Some(lane) = lane else {
                let changed = self.scanner.whole(text, SHAPE)?;
                slots.extend(changed.map(|changed| Slot::Changed(text.range.clone(), text.encode(changed))));
                continue;
            };
            let place = self.place(lane)?;
            slots.extend(self.add(place, text.range.clone(), &text.decoded())?);
            if pieces.texts.len() == 1 && !pieces.pauses(lane) {
                self.envelope = Envelope::new(event, text.range.clone(), place);
            }
        }
        self.pause(|lane| pieces.pauses(lane))?;
        Ok(Some(slots))
    }

    /// Continues the lane at this place. A text that is known to stay as it is needs no slot.
    fn add(&mut self, place: usize, written: Range<usize>, text: &str) -> Result<Option<Slot>, Error> {
        let reader = &mut self.lanes[place];
        let start = reader.length;
        reader.push(&mut self.scanner, text, End::Open)?;
        if reader.decided == reader.length && reader.edits.is_empty() {
            return Ok(None);
        }

        if !self.open.contains(&place) {
            self.open.push(place);
        }
        Ok(Some(Slot::Piece { written, place, start, text: text.to_owned() }))
    }

    fn place(&mut self, lane: &Lane) -> Result<usize, Error> {
        if let Some(place) = self.places.get(lane) {
            return Ok(*place);
        }
        if self.lanes.len() == LANES_MAX {
            return Err(Error::Unreadable("it has more than 1024 blocks"));
        }
        let text = if lane.is_json { Kind::Json(Nested::default()) } else { Kind::Plain(Window::default()) };
        self.places.insert(lane.clone(), self.lanes.len());
        self.lanes.push(Reader { lane: lane.clone(), text, length: 0, decided: 0, edits: VecDeque::new() });
        Ok(self.lanes.len() - 1)
    }

    fn pause(&mut self, is_over: impl Fn(&Lane) -> bool) -> Result<(), Error> {
        for place in &self.open {
            let reader = &mut self.lanes[*place];
            if reader.decided < reader.length && is_over(&reader.lane) {
                reader.push(&mut self.scanner, "", End::Pause)?;
            }
        }
        self.open.retain(|place| self.lanes[*place].decided < self.lanes[*place].length);
        Ok(())
    }
}
