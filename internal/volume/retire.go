package volume

// retireIfIdle retires a copy once nothing uses it: an instance that saves on its stop signal needs its directory to
// the end. Otherwise a later pass tries again.
func (m *Manager) retireIfIdle(id Identity) error {
	dir := m.store.describe(id)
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
