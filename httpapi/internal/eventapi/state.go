package eventapi

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
	"github.com/pacelinehq/paceline/httpapi/internal/scalingapi"
	"github.com/pacelinehq/paceline/httpapi/internal/volumeapi"
	"github.com/pacelinehq/paceline/internal/async"
)

// StateRoutes returns the route that streams the rows which the web UI shows.
func (h *Handlers) StateRoutes() []*api.Route {
	return []*api.Route{{
		ID: "get-state", Method: http.MethodGet, Path: "/v1/state", Tag: "events", Access: api.Viewer, Stream: true,
		Summary: "Get all nodes, groups, instances, keyspaces, rollouts, maintenances and volumes; with Accept: text/event-stream, also stream their changes",
		Answer:  client.StateUpdate{}, Handle: h.getState,
	}}
}

// stateCursor names the last entry of the log that a reader has. The time tells it from
// the entry with the same index in a cluster that was founded again or recovered.
type stateCursor struct {
	index uint64
	milli int64
}

func (h *Handlers) getState(c *api.Call) error {
	s, err := c.State()
	if err != nil {
		return err
	}
	if err := c.Found(s.Groups.Len()); err != nil {
		return err
	}
	if !c.WantsStream() {
		u, _ := allRows(s)
		return c.JSON(http.StatusOK, dated(c, u))
	}
	at, resumes, err := h.resumeAt(c, s)
	if err != nil {
		return err
	}
	return c.Stream(func(out *api.Stream) error { return h.followState(c, out, at, !resumes) })
}

// resumeAt reads Last-Event-ID and reports whether this node can continue from there. A
// node that is behind the reader catches up first, so that rows never go back in time.
func (h *Handlers) resumeAt(c *api.Call, s *fsm.State) (at stateCursor, ok bool, err error) {
	id := c.Request().Header.Get("Last-Event-ID")
	if id == "" {
		return at, false, nil
	}
	index, milli, _ := strings.Cut(id, "@")
	if at.index, err = strconv.ParseUint(index, 10, 63); err == nil {
		at.milli, err = strconv.ParseInt(milli, 10, 64)
	}
	if err != nil {
		return at, false, api.InvalidField("request", "", "Last-Event-ID", "must be an event ID from this stream, such as 42@1767225600000; omit it to get all rows")
	}
	if s.Index() < at.index {
		if s, err = c.StrongState(); err != nil {
			return at, false, fsm.Errorf(fsm.Unavailable, "node", c.Node(), "is behind index %d and has no contact with a leader", at.index)
		}
	}
	return at, at.index <= s.Index() && h.hub.reaches(at), nil
}

// followState sends updates for as long as the client listens. The reader holds a
// cursor and no queue: if it falls behind the hub, it gets all rows again.
func (h *Handlers) followState(c *api.Call, out *api.Stream, at stateCursor, full bool) error {
	var sentVolumes []client.Volume
	out.Open(api.TypeEvents)
	for ; c.Cluster().Halted() == nil; full = false {
		sets, hole, news := h.hub.after(place{index: at.index})
		sets = slices.DeleteFunc(sets, func(set fsm.ChangeSet) bool { return set.Index <= at.index })
		var u *client.StateUpdate
		if full || hole || slices.ContainsFunc(sets, func(set fsm.ChangeSet) bool { return set.Reset }) {
			u, at = allRows(c.Cluster().State())
			sentVolumes = u.Volumes
		} else {
			u, at = changedRows(h.deps.Kinds, sets, at)
			u.Events = slices.DeleteFunc(u.Events, func(e client.Event) bool { return !h.deps.Kinds.MaySee(c, &e) })
			sentVolumes = addChangedVolumes(u, c.Cluster().State(), sentVolumes)
		}
		data, err := json.Marshal(dated(c, u))
		if err != nil {
			return err
		}
		if out.Ctx.Err() != nil || out.Write(fmt.Appendf(nil, "id: %d@%d\ndata: %s\n\n", at.index, at.milli, api.WithoutOutput(data))) != nil {
			break
		}
		if len(sets) >= limits.MaxSetsAtOnce-1 { // more are waiting
			continue
		}
		select {
		case <-news:
			async.Sleep(out.Ctx, limits.StateBatch)
		case <-time.After(limits.StatePulse):
		case <-out.Ctx.Done():
		}
	}
	return io.EOF
}

// dated adds the cluster's time and the age of this node's state.
func dated(c *api.Call, u *client.StateUpdate) *client.StateUpdate {
	u.Now, u.StaleMs = c.Cluster().Now(), c.Cluster().Stale().Milliseconds()
	return u
}

// allRows returns a full update. It has only tables that every token may list unmasked.
func allRows(s *fsm.State) (*client.StateUpdate, stateCursor) {
	return &client.StateUpdate{
		Index: s.Index(), Full: true,
		Nodes: maps.Collect(s.Nodes.All()), Groups: maps.Collect(s.Groups.All()), Instances: maps.Collect(s.Instances.All()),
		Keyspaces: maps.Collect(s.ListedKeyspaces()), Rollouts: maps.Collect(s.Rollouts.All()), Maintenances: maps.Collect(s.Maintenances.All()),
		Activities: scalingapi.NewestActivities(s, time.Time{}, time.Time{}, limits.DefaultPage), Volumes: volumeapi.Views(s, "", volumeapi.Disks{}),
	}, stateCursor{s.Index(), s.Time().UnixMilli()}
}

// changedRows merges change sets into one update, with the last version of each row.
func changedRows(kinds api.Kinds, sets []fsm.ChangeSet, at stateCursor) (*client.StateUpdate, stateCursor) {
	u := &client.StateUpdate{}
	for _, set := range sets {
		at = stateCursor{set.Index, set.Time.UnixMilli()}
		u.Events = append(u.Events, EventsOf(kinds, set)...)
		for _, change := range set.Changes {
			switch change.Table {
			case fsm.TableNodes:
				putRow(&u.Nodes, change)
			case fsm.TableGroups:
				putRow(&u.Groups, change)
			case fsm.TableInstances:
				putRow(&u.Instances, change)
			case fsm.TableKeyspaces:
				if !api.ChangedRow(change).(*fsm.Keyspace).IsReshardTarget() {
					putRow(&u.Keyspaces, change)
				}
			case fsm.TableRollouts:
				putRow(&u.Rollouts, change)
			case fsm.TableMaintenances:
				putRow(&u.Maintenances, change)
			case fsm.TableVolumeSets:
				u.Volumes = []client.Volume{} // see addChangedVolumes
			case fsm.TableActivities:
				if a, ok := change.New().(*fsm.Activity); ok {
					u.Activities = append(u.Activities, a)
				}
			}
		}
	}
	slices.Reverse(u.Activities)
	u.Index = at.index
	return u, at
}

// addChangedVolumes puts all volumes of a state into an update if it has changed one of their rows, or if they
// differ from those that were sent: their states also follow from nodes and groups. It returns them.
func addChangedVolumes(u *client.StateUpdate, s *fsm.State, sent []client.Volume) []client.Volume {
	views := volumeapi.Views(s, "", volumeapi.Disks{})
	if u.Volumes != nil || !reflect.DeepEqual(views, sent) {
		u.Volumes = append([]client.Volume{}, views...)
	}
	return views
}

func putRow[T any](rows *map[string]*T, change fsm.Change) {
	if *rows == nil {
		*rows = map[string]*T{}
	}
	(*rows)[change.Key], _ = change.New().(*T) // nil if it was removed
}
