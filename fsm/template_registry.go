package fsm

// registrySecret checks the field that names the login for a template's image.
func (f *fieldErrors) registrySecret(t *Template) {
	if t.RegistrySecret == "" {
		return
	}
	f.check(ValidName(t.RegistrySecret), "registrySecret", "must be the name of a secret that holds USER:PASSWORD")
	f.check(t.Driver == DriverDocker, "registrySecret", "is for the docker driver only")
}

// RegistrySecretFor returns the secret that a template names for its registry, if the actor's token
// may use it. The API sends it to the registry before [PutTemplate] is applied, so this applies the same
// rules as that command. The token's role is the API's to check.
func (s *State) RegistrySecretFor(actor string, t *Template) (*Secret, error) {
	tx := &Tx{State: s} // only read
	if err := tx.identify(actor); err != nil {
		return nil, err
	}
	if err := tx.mayTouch("template", t.Name); err != nil {
		return nil, err
	}
	if err := t.Validate(); err != nil {
		return nil, err
	}
	if err := tx.secretsExist(t); err != nil {
		return nil, err
	}
	return s.Secrets.Lookup(t.RegistrySecret)
}
