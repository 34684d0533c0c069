package fsm_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// A node that is behind may have admitted the token.
func TestRegistrySecretIsRefusedToARevokedToken(t *testing.T) {
	web := &fsm.Template{Name: "web", Driver: fsm.DriverDocker, Image: "web:1", RegistrySecret: "login"}
	if _, err := fsm.NewMachine().State().RegistrySecretFor("token/gone/00", web); fsm.KindOf(err) != fsm.Unauthorized {
		t.Error(err)
	}
}
