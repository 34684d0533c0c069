package b

type Pinger interface{ Ping() }

type flusher interface{ Flush() }

var _ flusher = file{}
