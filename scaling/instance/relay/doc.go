// Package relay lets containers reach a group by name, on the group's own ports.
//
// A relay is a small container that has the group's names and an address of its own, so two groups can have the same
// port. It accepts a connection, asks its node for one to an instance, and copies bytes between them:
//
//	app ─► db:5432 ─► relay ─"dial shop-db 5432"─► the node's socket ─► dials an instance
//	                    ▲                                  │
//	                    └───── the connected descriptor ◄──┘
//
// The node keeps nothing of a connection, which therefore outlives its restart. A relay outlives upgrades too, so the
// requests must stay as they are. Each is one line on a connection of its own:
//
//	watch GROUP        the node sends a line with the ports to open, whenever they change; the relay confirms each with an empty one
//	dial GROUP PORT    the node sends one byte, with a descriptor unless no instance accepts, and then the instance's label, if any
//	guard GROUP LABEL  the node sends one byte once that instance is gone; the relay resets its connections, and sends a line with their number
//
// Relays and nodes of 0.4.0 know no labels. Such a relay reads only the first byte, and such a node sends no more.
//
// Only relays get the socket's directory, and they run no code of users, so the node believes the group that they name.
package relay

const (
	// Command is the first argument of a relay; the second is its group.
	Command = "relay-for-group"
	// MountPath is where a relay has the directory of its node's socket.
	MountPath = "/run/paceline-relay"

	socketName   = "socket"
	watchRequest = "watch"
	dialRequest  = "dial"
	guardRequest = "guard"
)
