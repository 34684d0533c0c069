package a

import "github.com/pacelinehq/paceline/b"

type flusher interface{ Flush() }

func use(v any) {
	_, _ = v.(flusher)
	_, _ = v.(b.Pinger)
	_, _ = v.(interface{ Close() })
	switch v.(type) {
	case flusher:
	}
}
