package b

type Pinger interface{ Ping() }
