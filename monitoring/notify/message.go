package notify

import (
	"encoding/json"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

const (
	messageVersion = 1
	// maxEventBytes bounds the events of a JSON message. It stays below the 100 kB that common frameworks accept.
	maxEventBytes = 90_000
)

func newMessage(clusterID string, n *fsm.Notifier, events []*fsm.Notification, dropped int) client.NotifierMessage {
	m := client.NotifierMessage{Version: messageVersion, ClusterID: clusterID, ClusterName: n.ClusterName, Notifier: n.Name, Dropped: dropped}
	for _, e := range events {
		a := e.Alert
		problem := client.StatusProblem{Code: a.Code, Severity: a.Severity, Kind: a.Kind, Name: a.Name, Since: a.Since.UTC(), Message: a.Message, Hint: a.Hint}
		if e.Type == fsm.NotifyResolved { // many receivers show only these texts
			problem.Message = "no longer the case: " + a.Message
			problem.Hint = ""
		}
		m.Events = append(m.Events, client.NotifierEvent{ID: e.ID, Type: e.Type, At: e.At.UTC(), StatusProblem: problem})
	}
	return m
}

// encodeJSON returns a message with as many of its events as fit, and their number.
func encodeJSON(m client.NotifierMessage) (body []byte, events int, err error) {
	size := 0
	for k, e := range m.Events {
		raw, err := json.Marshal(e)
		if err != nil {
			return nil, 0, err
		}

		size += len(raw) + len(",")
		if size > maxEventBytes {
			m.Events = m.Events[:k]
			break
		}
	}

	body, err = json.Marshal(m)
	return body, len(m.Events), err
}
