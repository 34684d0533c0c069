// Package volumes keeps the volumes of one node: the [Store] has their directories, and the [Manager]
// makes those follow the replicated state and decides who may use them. See DESIGN.md.
package volumes

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
)

// Identity names one directory of a volume.
type Identity struct {
	Group      string `json:"group"`
	Name       string `json:"name"`
	ID         string `json:"id"`
	Generation int64  `json:"generation"`
}

// IdentityOf returns the identity of a volume's current directory.
func IdentityOf(group string, v fsm.Volume) Identity {
	return Identity{Group: group, Name: v.Name, ID: v.ID, Generation: v.Generation}
}

// DriverOf returns the driver whose instances mount a volume.
func DriverOf(v fsm.Volume) string {
	if v.Path != "" {
		return fsm.DriverDocker
	}
	return "process"
}

func identityOfCopy(group string, c fsm.VolumeCopy) Identity {
	return Identity{Group: group, Name: c.Name, ID: c.ID, Generation: c.Generation}
}

// String returns the name of the directory, GROUP.NAME.ID.GENERATION.
func (id Identity) String() string {
	return fmt.Sprintf("%s.%s.%s.%d", id.Group, id.Name, id.ID, id.Generation)
}

// Title names the volume as users do, as in "db/data".
func (id Identity) Title() string { return id.Group + "/" + id.Name }

// validate refuses an identity whose name could lead out of the store.
func (id Identity) validate() error {
	if fsm.ValidName(id.Group) && fsm.ValidName(id.Name) && fsm.ValidVolumeID(id.ID) && id.Generation > 0 {
		return nil
	}
	return fmt.Errorf("%q is not the identity of a volume", id)
}

// parseIdentity reads the name of a directory.
func parseIdentity(name string) (Identity, bool) {
	parts := strings.Split(name, ".")
	if len(parts) != 4 {
		return Identity{}, false
	}

	generation, _ := strconv.ParseInt(parts[3], 10, 64) // the comparison below refuses what is no number
	id := Identity{Group: parts[0], Name: parts[1], ID: parts[2], Generation: generation}
	return id, id.validate() == nil && id.String() == name
}
