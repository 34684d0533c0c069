package api

type Server struct{ cfg Config }

type Call struct{ s *Server }

func NewServer(cfg Config) *Server { return &Server{cfg} }
