package fsm

// AssumingUploads returns a copy of the state in which an actor has uploaded some artifacts, for a
// preview only. What they contain is not known, so any command passes for one of their executables.
func (s *State) AssumingUploads(actor string, digests []string) (*State, error) {
	uploads := make([]Artifact, len(digests))
	for k, digest := range digests {
		uploads[k] = Artifact{Digest: digest, MorePrograms: true}
	}
	return s.assuming(actor, uploads...)
}

// AssumingUpload is [State.AssumingUploads] for one artifact whose executables and image are known.
func (s *State) AssumingUpload(actor string, a Artifact) (*State, error) {
	return s.assuming(actor, Artifact{Digest: a.Digest, Programs: a.Programs, MorePrograms: a.MorePrograms, Image: a.Image})
}

func (s *State) assuming(actor string, uploads ...Artifact) (*State, error) {
	tx := &Tx{State: s.fork()}
	if err := tx.identify(actor); err != nil {
		return nil, err
	}

	for _, upload := range uploads {
		known, exists := tx.Artifacts.Get(upload.Digest)
		if exists && s.MayUseArtifact(tx.caller, known) {
			continue
		}

		// It also replaces the row of another team, whose executables an error would list.
		upload.Senders = []string{actor}
		tx.put(&tx.State.Artifacts, &upload)
	}
	return tx.State, nil
}
