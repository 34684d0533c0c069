package httpapi

import (
	"context"
	"slices"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/accessapi"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/backupapi"
	"github.com/pacelinehq/paceline/httpapi/internal/certificateapi"
	"github.com/pacelinehq/paceline/httpapi/internal/clusterapi"
	"github.com/pacelinehq/paceline/httpapi/internal/cronapi"
	"github.com/pacelinehq/paceline/httpapi/internal/deployapi"
	"github.com/pacelinehq/paceline/httpapi/internal/eventapi"
	"github.com/pacelinehq/paceline/httpapi/internal/fileapi"
	"github.com/pacelinehq/paceline/httpapi/internal/groupapi"
	"github.com/pacelinehq/paceline/httpapi/internal/instanceapi"
	"github.com/pacelinehq/paceline/httpapi/internal/keyspaceapi"
	"github.com/pacelinehq/paceline/httpapi/internal/notifierapi"
	"github.com/pacelinehq/paceline/httpapi/internal/openapi"
	"github.com/pacelinehq/paceline/httpapi/internal/poolapi"
	"github.com/pacelinehq/paceline/httpapi/internal/probeapi"
	"github.com/pacelinehq/paceline/httpapi/internal/rolloutapi"
	"github.com/pacelinehq/paceline/httpapi/internal/scalingapi"
	"github.com/pacelinehq/paceline/httpapi/internal/secretapi"
	"github.com/pacelinehq/paceline/httpapi/internal/serviceapi"
	"github.com/pacelinehq/paceline/httpapi/internal/sessionapi"
	"github.com/pacelinehq/paceline/httpapi/internal/statusapi"
	"github.com/pacelinehq/paceline/httpapi/internal/templateapi"
	"github.com/pacelinehq/paceline/httpapi/internal/trafficapi"
	"github.com/pacelinehq/paceline/httpapi/internal/volumeapi"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// topics holds the handlers of the topics that have dependencies.
type topics struct {
	access       *accessapi.Handlers
	backups      *backupapi.Handlers
	certificates *certificateapi.Handlers
	cluster      *clusterapi.Handlers
	deploys      *deployapi.Handlers
	events       *eventapi.Handlers
	files        *fileapi.Handlers
	groups       *groupapi.Handlers
	instances    *instanceapi.Handlers
	keyspaces    *keyspaceapi.Handlers
	notifiers    *notifierapi.Handlers
	probes       *probeapi.Handlers
	scaling      *scalingapi.Handlers
	secrets      *secretapi.Handlers
	services     *serviceapi.Handlers
	sessions     *sessionapi.Handlers
	status       *statusapi.Handlers
	templates    *templateapi.Handlers
	traffic      *trafficapi.Handlers
	volumes      *volumeapi.Handlers

	kinds api.Kinds
	// document returns the OpenAPI document. It is made at its first use, because it costs more than all the rest of New.
	document func() ([]byte, error)
}

// newTopics gives each topic its dependencies. startIndex is the index of the state at this moment.
func newTopics(cfg Config, core *api.Server, startIndex uint64) *topics {
	t := &topics{document: sync.OnceValues(func() ([]byte, error) { return openapi.Render(core.Routes()) })}
	t.addKinds(cfg)

	t.access = accessapi.New(accessapi.Deps{
		Audit: cfg.Audit, Inviter: cfg.Inviter, Authority: cfg.Authority, SignIns: core.SignIns(), Routes: core.Routes,
	})
	t.cluster = clusterapi.New(clusterapi.Deps{
		Membership: cfg.Cluster, Status: cfg.Status, LostSecrets: t.secrets.LostSecrets, Explain: explainOf(cfg), Evidence: evidenceOf(cfg),
		AskToLeave: cfg.AskToLeave, AcknowledgeLoss: cfg.AcknowledgeLoss, Fleet: cfg.Fleet, NodeMetrics: cfg.NodeMetrics,
		Interpreters:             cfg.Interpreters,
		AcknowledgeSecondCluster: cfg.AcknowledgeSecondCluster,
	})
	t.deploys = deployapi.New(deployapi.Deps{
		TemplateResource: t.templates.Resource(), GroupResource: t.groups.Resource(),
		DeployedImage: t.templates.DeployedImage, InspectPlannedImages: t.templates.InspectPlannedImages, DeclaredVolumes: t.templates.DeclaredVolumes,
	})
	t.files = fileapi.New(fileapi.Deps{
		Kinds: t.kinds, CheckBatchFits: t.keyspaces.CheckBatchFits, InspectPlannedImages: t.templates.InspectPlannedImages,
		DeclaredVolumes: t.templates.DeclaredVolumes, AddSecretValues: t.secrets.AddValues,
	})
	t.instances = instanceapi.New(instanceapi.Deps{
		Status: cfg.Status, Evidence: evidenceOf(cfg), Audit: auditOf(cfg), AllowEnv: cfg.AllowEnv, WriteTimeout: cfg.WriteTimeout,
		Consoles: cfg.Consoles, Fleet: cfg.Fleet, Heartbeats: cfg.Heartbeats, Logs: cfg.Logs, Output: cfg.Output, InstanceUsage: cfg.InstanceUsage,
	})
	t.probes = probeapi.New(probeapi.Deps{
		Cluster: core.Cluster(), Status: cfg.Status, Version: cfg.Version, Gatherer: cfg.Gatherer,
		Routes: core.Routes, Document: t.document, Ready: cfg.Ready,
	})
	t.services = serviceapi.New(serviceapi.Deps{Status: cfg.Status, Version: cfg.Version, StartIndex: startIndex})
	t.sessions = sessionapi.New(sessionapi.Deps{Cluster: core.Cluster(), Sessions: cfg.Sessions, SessionData: cfg.SessionData})
	t.status = statusapi.New(statusapi.Deps{
		Node: cfg.Node, Cluster: core.Cluster(), Status: cfg.Status, Evidence: evidenceOf(cfg),
		ClusterStatus: t.cluster.ClusterStatus, RunningReshards: t.keyspaces.RunningReshards,
	})
	t.traffic = trafficapi.New(trafficapi.Deps{Traffic: cfg.Traffic, AccessLogs: cfg.AccessLogs})

	notify := func(set fsm.ChangeSet) {
		t.services.NoteChanges(set)
		core.NoteChanges(set)
	}
	t.events = eventapi.New(eventapi.Deps{Cluster: core.Cluster(), Kinds: t.kinds, Notify: notify})
	return t
}

// addKinds makes the topics that serve a kind of resource, and lists one API for each of [fsm.ResourceKinds].
func (t *topics) addKinds(cfg Config) {
	t.backups = backupapi.New(backupapi.Deps{Backups: cfg.Backups})
	t.certificates = certificateapi.New(certificateapi.Deps{Secrets: cfg.Secrets, Served: cfg.Served})
	t.keyspaces = keyspaceapi.New(keyspaceapi.Deps{
		Keys: cfg.Keys, Jobs: cfg.Jobs, ShardLoads: cfg.ShardLoads, DurableKeys: cfg.DurableKeys, Evidence: evidenceOf(cfg), WriteTimeout: cfg.WriteTimeout,
		DurableSender: cfg.DurableSender, Repairs: cfg.Repairs, Eraser: cfg.Eraser, Counter: cfg.DurableCounter, Ranker: cfg.DurableRanker, SetAside: cfg.SetAside,
		TurnHistory: cfg.TurnHistory,
	})
	t.notifiers = notifierapi.New(notifierapi.Deps{Notifiers: cfg.Notifiers})
	t.scaling = scalingapi.New(scalingapi.Deps{Metrics: cfg.Metrics, History: cfg.History, Forecast: cfg.Forecast, Actual: cfg.Actual, Verdict: t.verdict})
	t.secrets = secretapi.New(secretapi.Deps{Secrets: cfg.Secrets})
	t.templates = templateapi.New(templateapi.Deps{Artifacts: cfg.Artifacts, Images: cfg.Images, AllowEnv: cfg.AllowEnv})
	t.volumes = volumeapi.New(volumeapi.Deps{Volumes: cfg.Volumes})
	t.groups = groupapi.New(groupapi.Deps{
		Status: cfg.Status, Explain: explainOf(cfg), Verdict: t.verdict, InspectImage: t.templates.InspectImage,
		CheckSuppliedCertificate: t.secrets.CheckSuppliedCertificate, CheckAccessRules: t.secrets.CheckAccessRules,
	})

	t.kinds = api.JoinKinds(
		t.templates.Kind(),
		t.groups.Kind(),
		t.scaling.Kind(),
		cronapi.Kind(),
		t.keyspaces.Kind(),
		t.notifiers.Kind(),
		poolapi.Kind(),
		t.backups.Kind(),
		t.certificates.Kind(),
		t.secrets.Kind(),
		t.volumes.Kind(),
	)
}

// verdict forwards to the status topic, which is made after the topics that need it.
func (t *topics) verdict(c *api.Call, s *fsm.State, group string) *client.Verdict {
	return t.status.Verdict(c, s, group)
}

// routes returns the table of the whole API. Its order shows in the index at /, and in the hints for an unknown path.
func (t *topics) routes() []*api.Route {
	return slices.Concat(
		t.kinds.Routes(),
		t.groups.MaintenanceRoutes(),
		t.scaling.GroupActivityRoutes(),
		t.scaling.SampleRoutes(),
		t.instances.InstanceRoutes(),
		t.cluster.NodeRoutes(),
		t.instances.UsageRoutes(),
		t.access.InvitationRoutes(),
		t.access.TokenRoutes(),
		t.access.AuditRoutes(),
		t.cluster.ClusterRoutes(),
		t.status.Routes(),
		t.events.EventRoutes(),
		t.events.StateRoutes(),
		t.probes.Routes(),
		rolloutapi.RolloutRoutes(),
		t.deploys.Routes(),
		t.templates.TemplateVersionRoutes(),
		t.scaling.AutoscalerRoutes(),
		t.files.Routes(),
		rolloutapi.RunRoutes(),
		t.certificates.CertificateRoutes(),
		t.services.ServiceRoutes(),
		t.services.ConsulRoutes(),
		t.traffic.TrafficRoutes(),
		t.traffic.AccessLogRoutes(),
		t.scaling.ActivityRoutes(),
		t.scaling.DecisionRoutes(),
		t.scaling.HistoryRoutes(),
		t.instances.ConsoleRoutes(),
		t.sessions.SessionRoutes(),
		t.sessions.SessionDataRoutes(),
		t.keyspaces.KeyRoutes(),
		t.keyspaces.Durable().KeyRoutes(),
		t.keyspaces.Durable().IndexRoutes(),
		t.keyspaces.Durable().SendRoutes(),
		t.keyspaces.Durable().RepairRoutes(),
		t.keyspaces.Durable().TurnRoutes(),
		t.keyspaces.ErasureRoutes(),
		t.keyspaces.ReshardRoutes(),
		t.keyspaces.KeyExportRoutes(),
		t.keyspaces.SetAsideRoutes(),
		t.keyspaces.JobRoutes(),
		t.templates.ArtifactRoutes(),
		t.scaling.BacktestRoutes(),
		t.backups.BackupRoutes(),
	)
}

// collectors returns the metrics of all topics. A scrape ends with ctx.
func (t *topics) collectors(ctx context.Context, cluster api.Cluster) []prometheus.Collector {
	return append(
		t.keyspaces.Collectors(ctx, cluster),
		t.services.Collector(),
		t.status.Collector(ctx),
		backupapi.Collector(cluster),
		cronapi.Collector(cluster),
		groupapi.Collector(cluster),
		poolapi.Collector(cluster),
		sessionapi.Collector(cluster),
		volumeapi.Collector(cluster),
	)
}

// auditOf returns the function that adds a record to the audit trail, if the node has one.
func auditOf(cfg Config) func(fsm.AuditRecord) {
	if cfg.Audit == nil {
		return func(fsm.AuditRecord) {}
	}
	return cfg.Audit.Note
}

// explainOf returns the function that explains a group. That returns "" if the node has no explanation.
func explainOf(cfg Config) func(group string) string {
	if cfg.Explain == nil {
		return func(string) string { return "" }
	}
	return cfg.Explain
}

// evidenceOf returns the function that collects the live data of a diagnosis.
func evidenceOf(cfg Config) func(context.Context) diagnosis.Evidence {
	collect := cfg.Evidence
	if collect == nil {
		collect = func(context.Context) diagnosis.Evidence { return diagnosis.Evidence{} }
	}
	if cfg.Explain == nil {
		return collect
	}

	explain := func(group string) diagnosis.Explanation { return diagnosis.Explanation{Sentence: cfg.Explain(group)} }
	return func(ctx context.Context) diagnosis.Evidence {
		e := collect(ctx)
		if e.Explain == nil {
			e.Explain = explain
		}
		return e
	}
}
