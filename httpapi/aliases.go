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

// The topics cannot import this package, so they declare what [Config] needs. These names let a node supply it.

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

// Heartbeats takes what instances say about their own health, on whatever node
// they run.
type Heartbeats = instanceapi.Heartbeats

// History is the past load and cost of groups, as this node has it on its disk.
type History = scalingapi.History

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

// DataPatience is how long a node may be without a leader and still let tokens read and
// change data, which needs none: one of them may have been revoked meanwhile.
const DataPatience = api.DataPatience

const (
	// DefaultConnections caps the open connections of a server.
	DefaultConnections = limits.DefaultConnections
	// DefaultWriteTimeout is how long a write may wait for a quorum.
	DefaultWriteTimeout = limits.DefaultWriteTimeout
	// MaxStreams caps the open event and log streams.
	MaxStreams = limits.MaxStreams
)
