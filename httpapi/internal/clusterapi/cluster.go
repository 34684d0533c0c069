package clusterapi

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
	"github.com/pacelinehq/paceline/httpapi/internal/templateapi"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// ClusterRoutes returns the routes of leadership and snapshots.
func (h *Handlers) ClusterRoutes() []*api.Route {
	const tag = "cluster"
	return []*api.Route{
		{ID: "get-cluster", Method: http.MethodGet, Path: "/v1/cluster", Tag: tag, Summary: "Get the leader, the members and the quorum's failure tolerance",
			Access: api.Viewer, Early: true, Read: true, Answer: client.ClusterStatus{}, Handle: h.getCluster},
		{ID: "name-cluster", Method: http.MethodPut, Path: "/v1/cluster/name", Tag: tag, Summary: "Set the cluster's name",
			Access: api.Admin, Write: true, Body: client.ClusterName{}, Answer: client.ClusterName{}, Handle: nameCluster},
		{ID: "transfer-leadership", Noted: true, Method: http.MethodPost, Path: "/v1/cluster/transfer-leadership", Tag: tag, Summary: "Transfer leadership to another node",
			Access: api.Admin, Write: true, Timeout: limits.LeaveTimeout, Body: client.TransferRequest{}, BodyOptional: true,
			Answer: client.Done{}, Handle: h.transferLeadership},
		{ID: "save-snapshot", Noted: true, Method: http.MethodGet, Path: "/v1/cluster/snapshot", Tag: tag, Summary: "Download a snapshot of the cluster state",
			Access: api.Admin, Stream: true, Produces: api.Octets, Handle: h.saveSnapshot},
		{ID: "restore-snapshot", Method: http.MethodPut, Path: "/v1/cluster/snapshot", Tag: tag, Summary: "Restore the cluster state from a snapshot",
			Access: api.Admin, Write: true, Stream: true, Timeout: limits.SnapshotTimeout, Media: api.Octets, Answer: client.Done{}, Handle: h.restoreSnapshot},
	}
}

// getCluster gives the members, the leader and the state of the replication.
func (h *Handlers) getCluster(c *api.Call) error {
	_, st, err := h.ClusterStatus(c)
	if err != nil {
		return err
	}
	return c.JSON(http.StatusOK, st)
}

// ClusterStatus reads the state and the cluster's status. A node that must not
// respond from its state tells that by the status.
func (h *Handlers) ClusterStatus(c *api.Call) (*fsm.State, client.ClusterStatus, error) {
	s, err := c.State()
	if err != nil {
		if c.Cluster().Halted() == nil {
			return nil, client.ClusterStatus{}, err
		}
		s = c.Cluster().State()
		c.Reflects(s, c.Cluster().Stale())
	}
	st := h.deps.Status()
	st.ID = cmp.Or(st.ID, s.ClusterID())
	st.Name = s.ClusterName()
	_, st.AcceptsSecretValues = s.NewestKey()
	if st.Members == nil {
		st.Members = []client.Member{}
	}
	return s, st, nil
}

func nameCluster(c *api.Call) error {
	var req client.ClusterName
	if err := c.Body(&req, nil); err != nil {
		return err
	}
	if _, err := c.Write(fsm.NameCluster{To: req.Name, Replace: req.Replace}); err != nil {
		return err
	}
	return c.JSON(http.StatusOK, client.ClusterName{Name: req.Name})
}

func (h *Handlers) transferLeadership(c *api.Call) error {
	var req client.TransferRequest
	if err := c.Body(&req, nil); err != nil {
		return err
	}
	if req.To != "" && !fsm.ValidName(req.To) {
		return api.InvalidField("transfer", "", "to", "must be the name of a node")
	}
	if err := h.deps.Membership.TransferLeadership(c.Ctx, req.To); err != nil {
		return err
	}
	leader := h.deps.Status().Leader
	if leader == "" {
		return c.JSON(http.StatusOK, client.Done{Message: "leadership was transferred; a new leader is being elected"})
	}
	return c.JSON(http.StatusOK, client.Done{Message: fmt.Sprintf("leadership was transferred; the leader is %s", leader)})
}

func (h *Handlers) saveSnapshot(c *api.Call) error {
	c.Unhurried()
	ctx, cancel := context.WithTimeout(c.Ctx, limits.SnapshotTimeout)
	defer cancel()
	return h.deps.Membership.SaveSnapshot(ctx, &lazyBody{c: c}) // at an error, a snapshot that was begun is cut off, and shows it
}

// lazyBody writes the head with the first bytes, so that an error before them
// can still be told as a problem.
type lazyBody struct {
	c     *api.Call
	begun bool
}

// Write implements [io.Writer].
func (l *lazyBody) Write(p []byte) (int, error) {
	w := l.c.Writer()
	if !l.begun {
		l.begun = true
		l.c.Headers(w.Header())
		w.Header().Set("Content-Type", api.Octets)
		w.Header().Set("Content-Disposition", `attachment; filename="paceline.snapshot"`)
		w.WriteHeader(http.StatusOK)
	}
	return w.Write(p)
}

func (h *Handlers) restoreSnapshot(c *api.Call) error {
	if err := c.CheckMedia(api.Octets); err != nil {
		return err
	}
	c.Unhurried()
	r := c.Request()
	if r.ContentLength > limits.MaxSnapshotBytes {
		return fsm.Errorf(fsm.TooLarge, "snapshot", "", "is %d bytes long; at most %d are allowed", r.ContentLength, int64(limits.MaxSnapshotBytes))
	}
	if err := h.deps.Membership.RestoreSnapshot(c.Ctx, io.LimitReader(r.Body, limits.MaxSnapshotBytes), r.Header.Get(client.HeaderRecoveryKey)); err != nil {
		return err
	}
	done := client.Done{Message: "the state was replaced by the snapshot"}
	if lost := h.deps.LostSecrets(c); len(lost) > 0 {
		done.Message += "; these secrets were encrypted by another cluster and must be set again: " + strings.Join(lost, ", ")
	}
	if lost := templateapi.LostArtifacts(c.Cluster().State()); len(lost) > 0 {
		done.Message += "; these artifacts are missing, so the versions that use them cannot start: " + strings.Join(lost, ", ") + "; " + diagnosis.UploadAgain
	}
	for _, note := range quietedNotes(c.Cluster().State()) {
		done.Message += "; " + note
	}
	return c.JSON(http.StatusOK, done)
}

// quietedNotes names the crons and the groups of machines that do not run, as after the restore of another cluster's state.
func quietedNotes(s *fsm.State) (notes []string) {
	var crons []string
	for key, cron := range s.Crons.All() {
		if cron.Paused {
			crons = append(crons, key)
		}
	}
	if len(crons) > 0 {
		notes = append(notes, "these crons are paused: "+strings.Join(crons, ", ")+" (to resume one: `paceline cron update GROUP NAME --paused=false`)")
	}

	groups := slices.DeleteFunc(s.MachineGroups(), func(name string) bool {
		g, _ := s.Groups.Get(name)
		return g.Desired > 0 || !s.Suspensions.Has(name+"/")
	})
	if len(groups) > 0 {
		notes = append(notes, "these groups are scaled to 0 and suspended, and machines that another cluster made for them are not managed: "+strings.Join(groups, ", ")+
			" (to resume one: `paceline group update GROUP --min 1`, then `paceline autoscaler resume GROUP`)")
	}
	return notes
}
