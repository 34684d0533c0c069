package fsm

// AssumingUploads returns a copy of the state in which an actor has uploaded some artifacts, for a
// preview only. What they contain is not known, so any command passes for one of their executables.
func (s *State) AssumingUploads(actor string, digests []string) (*State, error) {
	tx := &Tx{State: s.fork()}
	if err := tx.identify(actor); err != nil {
		return nil, err
	}

	for _, digest := range digests {
		known, exists := tx.Artifacts.Get(digest)
		if exists && s.MayUseArtifact(tx.caller, known) {
			continue
		}

		// It also replaces the row of another team, whose executables an error would list.
		put(tx, &tx.State.Artifacts, &Artifact{Digest: digest, MorePrograms: true, Senders: []string{actor}})
	}
	return tx.State, nil
}
