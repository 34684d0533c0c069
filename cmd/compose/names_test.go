package compose_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/compose"
)

func TestServicesReachAllPorts(t *testing.T) {
	project := web(`tty: true`, "  api: {image: api}")
	project.translate(t, compose.Facts{}).expect(t, want{fields: is("group/shop-api allPorts", "true"), note: "at a port without expose"})
	web(`x-paceline: {group: {allPorts: false}}`).translate(t, compose.Facts{}).expect(t, want{fields: is("group/shop-web allPorts", "false")})
}

func TestOnlyANewGroupGainsItsContainersName(t *testing.T) {
	const aliases = "group/shop-web aliases"
	first := web(`tty: true`).translate(t, compose.Facts{})
	first.expect(t, want{fields: is(aliases, `["shop-web-1"]`)})

	facts := first.applied(t)
	web(`tty: true`).translate(t, facts).expect(t, want{fields: is(aliases, `["shop-web-1"]`)})

	facts.Groups["shop-web"].Aliases = nil
	web(`tty: true`).translate(t, facts).expect(t, want{fields: is(aliases, "null")})

	web(`tty: true`, "  api: {image: api, container_name: shop-web-1}").translate(t, compose.Facts{}).expect(t, want{fields: is(aliases, "null")})

	long := strings.Repeat("a", 58)
	web(`tty: true`, "  "+long+": {image: api}").translate(t, compose.Facts{}).expect(t, want{fields: is("group/shop-"+long+" aliases", "null")})
}
