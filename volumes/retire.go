package volumes

// retireIfIdle retires a copy once nothing uses it: an instance that saves on its stop signal needs its directory to
// the end. Otherwise a later pass tries again.
func (m *Manager) retireIfIdle(id Identity) error {
	dir, err := m.store.describe(id)
	if err != nil {
		return err
	}
	if dir.State != Active {
		return m.store.Retire(id)
	}

	if !m.tryLock(id.Group) { // a launch may be about to use it
		return nil
	}
	defer m.unlock(id.Group)

	dir.State = Retired // a disabled driver confirms nothing, and would keep the group from its new volumes for ever
	if err := m.checkIdle(m.life, id.Group, []Directory{dir}); err != nil {
		m.log.Debug("a copy is not retired yet", "volume", id.Title(), "reason", err)
		return nil
	}
	return m.store.Retire(id)
}

// reinstate undoes the retirement of a directory. One that was retired when its disk was found to be an old copy
// becomes held instead: on the newer disk, it may have served again since.
func (s *Store) reinstate(id Identity) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	m, err := s.readMarker(id)
	if err != nil || m.State != Retired {
		return err
	}

	m.State = Active
	if m.Finding != "" {
		m.State = Held
	}
	return s.writeMarker(m)
}
