package hostnames

// Directory returns what the service's relays ask.
func (s *Service) Directory() *Directory { return s.directory }
