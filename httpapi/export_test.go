package httpapi

// EventsOf derives the events of a change set.
var EventsOf = eventsOf

// Watchers is how many readers wait for services.
func (s *Server) Watchers() int64 { return s.metrics.openWatches.Load() }

// AddWatchers counts some that are not there.
func (s *Server) AddWatchers(n int64) { s.metrics.openWatches.Add(n) }

// Feeds is of how many services somebody waits for news.
func (s *Server) Feeds() int {
	s.directory.mu.Lock()
	defer s.directory.mu.Unlock()
	return len(s.directory.feeds)
}

// WithoutOutput cuts the output of instances from a JSON document.
func WithoutOutput(document []byte) []byte { return withoutOutput(document) }
