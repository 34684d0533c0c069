package fsm

// describedACME are the ACME settings of a file. A file has no key, confirms no reissue, and ends no pause: a drill
// that applies production's files must not order production's certificates.
type describedACME ACMESettings

// Apply stores the settings. The stored key stays while it is that of the same external account.
func (d describedACME) Apply(tx *Tx) (any, error) {
	old, exists := tx.ACME()
	if !exists {
		old = &ACMESettings{}
	}

	next := ACMESettings{Email: d.Email, Directory: d.Directory, RootCAs: d.RootCAs, EABKeyID: d.EABKeyID}
	if next.Directory == old.Directory && next.EABKeyID == old.EABKeyID {
		next.EABKey = old.EABKey
	}
	if next.EABKeyID != "" && next.EABKey == nil {
		return nil, Errorf(Conflict, "ACME settings", "", "name an external account whose key this cluster does not have").
			WithHint("store the key first: paceline certificate configure --acme-directory URL --acme-eab-key-id ID --acme-eab-key-file FILE")
	}
	if next.Directory != old.Directory && tx.ReissuedBy(next.Directory) > 0 {
		return nil, Errorf(Conflict, "ACME settings", "", "name another CA, which would replace the certificates of all hosts").
			WithHint("confirm that first: paceline certificate configure --acme-directory URL --yes")
	}

	return ConfigureACME{Settings: next}.store(tx, old.Paused)
}

// explainACMEWrite says what the CA is asked for.
func (i *PlanItem) explainACMEWrite(old, s *ACMESettings) {
	if old == nil || old.Directory != s.Directory {
		i.say("accepts the terms of service of the CA at %s", s.Directory)
	}
	if old != nil && old.EABKey != nil && s.EABKey == nil {
		i.say("DELETES THE KEY of external account %s", old.EABKeyID)
	}
	if s.Paused {
		i.say("stays paused; to order certificates: paceline certificate configure --yes")
	}
}
