package deploy_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/deploy"
)

func TestAReplacedCertificateIsDropped(t *testing.T) {
	got := deploy.DroppedRoutes([]fsm.Difference{
		{Field: "service.https.secret", To: "added"},
		{Field: "service.https.secret", From: "removed"},
		{Field: "service.https.secret", From: "replaced", To: "other"},
	})

	const want = "the certificate in secret removed, the certificate in secret replaced"
	if strings.Join(got, ", ") != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
