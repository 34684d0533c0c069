package httpapi

import (
	"github.com/pacelinehq/paceline/httpapi/internal/accessapi"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/backupapi"
	"github.com/pacelinehq/paceline/httpapi/internal/certificateapi"
	"github.com/pacelinehq/paceline/httpapi/internal/instanceapi"
	"github.com/pacelinehq/paceline/httpapi/internal/keyspaceapi"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
	"github.com/pacelinehq/paceline/httpapi/internal/notifierapi"
	"github.com/pacelinehq/paceline/httpapi/internal/scalingapi"
	"github.com/pacelinehq/paceline/httpapi/internal/secretapi"
	"github.com/pacelinehq/paceline/httpapi/internal/sessionapi"
	"github.com/pacelinehq/paceline/httpapi/internal/templateapi"
	"github.com/pacelinehq/paceline/httpapi/internal/trafficapi"
	"github.com/pacelinehq/paceline/httpapi/internal/volumeapi"
)

// The core and the topics cannot import this package, so they declare these types and constants.

// Access is what a caller must be to use a route.
type Access = api.Access

// AccessLogs has the requests that the nodes' proxies have received.
type AccessLogs = trafficapi.AccessLogs

// Artifacts keeps uploaded programs on the disks of the nodes.
type Artifacts = templateapi.Artifacts

// AuditTrail tells who has changed what.
type AuditTrail = accessapi.AuditTrail

// Authority returns the certificate of who vouches for the nodes.
type Authority = accessapi.Authority

// Backups saves and restores the whole cluster.
type Backups = backupapi.Backups

// Consoles reaches the nodes that run the commands of consoles.
type Consoles = instanceapi.Consoles

// HealthCheckInspector is an [ImageInspector] that can also find an image's HEALTHCHECK.
type HealthCheckInspector = templateapi.HealthCheckInspector

// Heartbeats takes what instances say about their own health, on whatever node
// they run.
type Heartbeats = instanceapi.Heartbeats

// History is the past load and cost of groups, as this node has it on its disk.
type History = scalingapi.History

// ImageInspector is an [Images] that can look into images.
type ImageInspector = templateapi.ImageInspector

// Images knows what the tags of container images stand for.
type Images = templateapi.Images

// Inviter makes invitations to the cluster.
type Inviter = accessapi.Inviter

// Jobs computes over the values of keyspaces.
type Jobs = keyspaceapi.Jobs

// Keys reads and writes the data of keyspaces that the nodes keep.
type Keys = keyspaceapi.Keys

// LogChunk is a part of an instance's log.
type LogChunk = instanceapi.LogChunk

// LogQuery says which part of an instance's log is wanted.
type LogQuery = instanceapi.LogQuery

// LogSource reads the logs of instances, on whatever node they run.
type LogSource = instanceapi.LogSource

// LogTime is when the lines were written that begin from an offset up to that of the next LogTime.
type LogTime = instanceapi.LogTime

// MetricsSink takes the samples that users push.
type MetricsSink = scalingapi.MetricsSink

// Notifiers makes the requests of notifiers. No result contains any part of a URL.
type Notifiers = notifierapi.Notifiers

// PrivateImages is an [Images] that can log in to registries.
type PrivateImages = templateapi.PrivateImages

// Secrets seals and opens the values of secrets.
type Secrets = secretapi.Secrets

// ServedCertificates asks the nodes which certificates they serve.
type ServedCertificates = certificateapi.ServedCertificates

// SessionStore keeps the data of groups whose strategy is "sticky" or "shared".
type SessionStore = sessionapi.SessionStore

// Sessions assigns sessions of groups whose strategy is "sticky".
type Sessions = sessionapi.Sessions

// TrafficSource tells the traffic of all nodes after a time.
type TrafficSource = trafficapi.TrafficSource

// VolumeSource asks the nodes about the volumes on their disks.
type VolumeSource = volumeapi.VolumeSource

// Written is what a write has left.
type Written[T any] = api.Written[T]

// The levels of access, each with all that the ones before it may do.
const (
	// Public needs no token: probes and the description of the API.
	Public Access = api.Public
	// Viewer may read.
	Viewer Access = api.Viewer
	// Operator may change how much runs, and where.
	Operator Access = api.Operator
	// Deployer may change what runs, which is to run code.
	Deployer Access = api.Deployer
	// Admin may change the cluster itself and take its whole state away.
	Admin Access = api.Admin
)

// Instance is what the token of an instance makes its caller. It is no level: it
// opens what the routes' table calls the instance's own, and nothing else.
const Instance Access = api.Instance

// DataPatience is how long a node may be without a leader and still let tokens read and
// change data, which needs none: one of them may have been revoked meanwhile.
const DataPatience = api.DataPatience

// The limits of the API.
const (
	// MaxBodyBytes is the largest JSON body.
	MaxBodyBytes = limits.MaxBodyBytes
	// MaxSnapshotBytes is the largest snapshot that can be restored.
	MaxSnapshotBytes = limits.MaxSnapshotBytes
	// MaxDepth is how deep JSON may nest.
	MaxDepth = limits.MaxDepth
	// DefaultPage and MaxPage are the sizes of a page of a listing.
	DefaultPage = limits.DefaultPage
	MaxPage     = limits.MaxPage
	// MaxSamples is how many samples one request may push.
	MaxSamples = limits.MaxSamples
	// MaxHeartbeatOutput is how much an instance may say in a heartbeat.
	MaxHeartbeatOutput = limits.MaxHeartbeatOutput
	// MaxFieldErrors bounds the field errors of one problem.
	MaxFieldErrors = limits.MaxFieldErrors
	// DefaultConnections caps the open connections of a server. It and the next three limits each have a reserve of a
	// quarter on top, for the tokens that hold little.
	DefaultConnections = limits.DefaultConnections
	// MaxStreams caps the open event and log streams.
	MaxStreams = limits.MaxStreams
	// MaxBlocked caps the blocking reads that wait at one time.
	MaxBlocked = limits.MaxBlocked
	// MaxWatchers caps the readers that wait for services, blocking or by a
	// stream. One costs a connection, and shares everything else.
	MaxWatchers = limits.MaxWatchers
	// DefaultWriteTimeout is how long a write may wait for a quorum.
	DefaultWriteTimeout = limits.DefaultWriteTimeout
)
