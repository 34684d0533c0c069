package affinity_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
)

// TestSessionDataQuota: a group may have so many entries and so many bytes,
// and room that was given back can be used again.
func TestSessionDataQuota(t *testing.T) {
	t.Run("entries", func(t *testing.T) {
		m := sticky(t, 0, fsm.StickyShared)
		var list []fsm.Command
		for k := range affinity.MaxSessionDataEntries {
			list = append(list, fsm.OnSessions(affinity.PutSessionData{Group: "web", Session: fmt.Sprint(k)}))
		}
		for from := 0; from < len(list); from += 2000 {
			apply(t, m, entryOf(t, m, 0, list[from:from+2000]...))
		}
		quota(t, m, nil)
	})
	t.Run("bytes", func(t *testing.T) {
		m := sticky(t, 0, fsm.StickyShared)
		data := make([]byte, affinity.MaxSessionDataBytes)
		n := 0
		for size := 0; size+len(data)+1 <= affinity.MaxSessionDataTotal; n++ {
			id := fmt.Sprint(n)
			if _, err := try(t, m, 0, fsm.OnSessions(affinity.PutSessionData{Group: "web", Session: id, Data: data})); err != nil {
				break
			}
			size += len(id) + len(data)
		}
		if n < affinity.MaxSessionDataTotal/len(data)-10 {
			t.Fatalf("only %d entries were taken", n)
		}
		quota(t, m, data)
	})
}

// quota expects that a group is full, for data like this, until it gives room
// back.
func quota(t *testing.T, m *fsm.Machine, data []byte) {
	t.Helper()
	more := fsm.OnSessions(affinity.PutSessionData{Group: "web", Session: "one more", Data: data})
	digest := m.State().Digest()
	if _, err := try(t, m, 0, more); fsm.KindOf(err) != fsm.Exhausted || m.State().Digest() != digest {
		t.Fatalf("got %v", err)
	}
	step(t, m, 0, fsm.OnSessions(affinity.PutSessionData{Group: "web", Session: "7", Data: data})) // replaces one
	step(t, m, 0, fsm.OnSessions(affinity.DeleteSessionData{Group: "web", Session: "7"}))
	if _, err := try(t, m, 0, more); err != nil && data == nil {
		t.Fatal(err)
	}
	// The time is over for all; each command does a bounded part.
	n, left := 0, m.State().Sessions.Data.Len()
	for scan := (affinity.Scan{}); !scan.Done; n++ {
		scan = step(t, m, 60, fsm.OnSessions(affinity.ExpireSessionData{Group: "web", Limit: 1 << 30})).(affinity.Scan)
		if scan.Changed > affinity.MaxSessionDataExpiries {
			t.Fatalf("%d were removed by one command", scan.Changed)
		}
	}
	if s := m.State(); n < left/affinity.MaxSessionDataExpiries || s.Sessions.Data.Len()+s.Sessions.DataEnds.Len()+s.Sessions.Usages.Len() != 0 || !s.VerifyDigest() {
		t.Fatalf("%d entries are left", s.Sessions.Data.Len())
	}
}

// TestSessionLimits: what is too large is refused with one clear error.
func TestSessionLimits(t *testing.T) {
	m := sticky(t, 1, fsm.StickyShared)
	for name, c := range map[string]struct {
		do   fsm.Command
		want fsm.Kind
	}{
		"data":         {fsm.OnSessions(affinity.PutSessionData{Group: "web", Session: "a", Data: make([]byte, affinity.MaxSessionDataBytes+1)}), fsm.TooLarge},
		"id":           {fsm.OnSessions(affinity.PutSessionData{Group: "web", Session: strings.Repeat("a", 257)}), fsm.Invalid},
		"content type": {fsm.OnSessions(affinity.PutSessionData{Group: "web", Session: "a", ContentType: strings.Repeat("a", 129)}), fsm.Invalid},
		"ttl":          {fsm.OnSessions(affinity.PutSessionData{Group: "web", Session: "a", TTL: 1 << 62}), fsm.Invalid},
	} {
		if _, err := try(t, m, 0, c.do); fsm.KindOf(err) != c.want {
			t.Errorf("%s: %v", name, err)
		}
	}
	m = sticky(t, 1, fsm.StickyTable)
	step(t, m, 0, fsm.OnSessions(affinity.AssignSessions{Group: "web", Keys: make([]byte, 16*affinity.MaxKeys)}))
	if _, err := try(t, m, 0, fsm.OnSessions(affinity.AssignSessions{Group: "web", Keys: make([]byte, 16*affinity.MaxKeys+16)})); fsm.KindOf(err) != fsm.Invalid {
		t.Error(err)
	}
}

// TestSecretsAreHidden: no way to print or encode a key shows it, and changes
// show no row of sessions, their data or keys.
func TestSecretsAreHidden(t *testing.T) {
	m := sticky(t, 1, fsm.StickyTable)
	secret := "sixteen secret b"
	rotate := fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: []byte(secret)})
	k := affinity.KeyOf("alice")
	list := []fsm.Command{rotate, fsm.OnSessions(affinity.AssignSessions{Group: "web", Keys: k[:]}), fsm.OnSessions(affinity.DeleteSessions{Group: "web", Keys: k[:]})}
	out := apply(t, m, entryOf(t, m, 0, list...))
	keys := m.State().Sessions.CookieKeys()
	if len(keys) != 1 || string(keys[0].Secret[:]) != secret || m.State().Sessions.NextCookieKey() != 2 {
		t.Fatalf("%d keys", len(keys))
	}
	var log bytes.Buffer
	for _, h := range []slog.Handler{slog.NewTextHandler(&log, nil), slog.NewJSONHandler(&log, nil)} {
		slog.New(h).Info("keys", "keys", keys, "one", keys[0], "secret", keys[0].Secret, "results", out.Results)
	}
	for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%q", "%x", "%X", "%d", "%b", "%o"} {
		fmt.Fprintf(&log, verb+verb+verb+"\n", keys, keys[0].Secret, rotate)
	}
	raw, err := json.Marshal(keys)
	must(t, err)
	log.Write(raw)
	for _, as := range []string{"%s", "%x", "%X", "%d", "%o", "%b"} {
		shown := strings.Trim(fmt.Sprintf(as, []byte(secret)), "[]")
		if strings.Contains(log.String(), shown) {
			t.Errorf("the secret is shown by way of %s: %s", as, log.String())
		}
	}
	if b := log.String(); strings.Contains(b, "c2l4dGVlbiBzZWNyZXQgYg") {
		t.Errorf("the secret is shown in base64: %s", b)
	}
	withheld := 0
	for _, c := range out.Changes {
		switch c.Table {
		case "sessions", "sessionKeys":
			withheld++
			if !c.Withheld() || c.Old() != nil || c.New() != nil || c.Removed() {
				t.Errorf("change %+v", c)
			}
		default:
			if c.Withheld() {
				t.Errorf("a change of %s is withheld", c.Table)
			}
		}
	}
	if withheld != 3 {
		t.Errorf("%d changes", withheld)
	}
	if c := out.Changes[0]; !c.Created() {
		t.Errorf("the first change of %s creates nothing", c.Table)
	}
}

// TestSessionKey: ids of the proxy are the key itself, other texts are hashed.
func TestSessionKey(t *testing.T) {
	k := key{0xab, 15: 0x01}
	if got := affinity.KeyOf(fmt.Sprintf("%x", k)); got != k {
		t.Errorf("got %x", got)
	}
	if affinity.KeyOf("AB000000000000000000000000000001") != k {
		t.Error("hexadecimal digits in upper case are another key")
	}
	// sha256("alice") by another tool.
	if got := fmt.Sprintf("%x", affinity.KeyOf("alice")); got != "2bd806c97f0e00af1a1fc3328fa763a9" {
		t.Errorf("got %s", got)
	}
	if affinity.KeyOf("zz000000000000000000000000000001") == (key{}) {
		t.Error("a text of 32 letters is not hashed")
	}
	for id, ok := range map[string]bool{"": false, "a": true, string(make([]byte, 256)): true, string(make([]byte, 257)): false, "\xff": false, "é": true} {
		if err := affinity.CheckSessionID(id); (err == nil) != ok {
			t.Errorf("%d bytes: %v", len(id), err)
		}
	}
}
