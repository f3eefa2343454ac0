//! Files that lie beside the log are proposed to be taken in.

use base::Term;

use super::Replica;
use crate::import::{self, ImportedFile};
use crate::outbox::Outbox;
use crate::read::RequestHeader;
use crate::request::ImportRequest;
use crate::{RegionError, command};

impl Replica {
    /// Proposes an entry with the files' names, or gives back the refusal.
    pub(crate) fn import(&mut self, request: ImportRequest, out: &mut Outbox) {
        let ImportRequest { header, files, only_in_term, reply } = request;
        self.wake();
        // Earlier proposals are written before.
        self.flush_proposals(out);
        if let Err(error) = self.check_import(&header, &files, only_in_term) {
            return out.replies.push((reply, Err(error)));
        }
        let entry = command::encode_import(self.region.epoch, &files);
        self.propose_entry(entry, vec![reply], out);
    }

    fn check_import(
        &self,
        header: &RequestHeader,
        files: &[ImportedFile],
        only_in_term: Term,
    ) -> Result<(), RegionError> {
        self.check_header(header)?;
        if only_in_term != self.node.term() {
            return Err(RegionError::StaleCommand(self.region.id));
        }
        import::check(&self.region, files)
    }
}
