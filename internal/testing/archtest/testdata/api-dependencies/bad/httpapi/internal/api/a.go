package api

type Call struct {
	Owner *Server
	Config
}

func (c *Call) Server() *Server { return c.Owner }
