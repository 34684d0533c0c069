package compose_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/compose"
	"github.com/pacelinehq/paceline/fsm"
)

// secretVariables returns the values to store for the variables of service web that have become secrets.
func (o outcome) secretVariables(t *testing.T) map[string]string {
	t.Helper()
	template, values := o.applied(t).Templates["shop-web"], map[string]string{}
	for _, s := range o.Secrets {
		if _, isPlain := template.Environment[s.Variable]; isPlain || template.Secrets[s.Variable].Secret != s.Name {
			t.Errorf("the template does not get %s from secret %s", s.Variable, s.Name)
		}
		values[s.Variable] = s.Value
	}
	return values
}

func TestPasswordsBecomeSecrets(t *testing.T) {
	const env = "PW=hunter22\nDB_PASS=hunter33\nEMPTY=\nKEY_FILE=/run/key\nON=true\nMODE=production\n"
	withEnv := func(keys string) files { return web(keys).with(".env", env) }

	for _, c := range []struct {
		name  string
		files files
		want  map[string]string
	}{
		{"a map", withEnv(`environment: {PASSWORD: "${PW}"}`), is("PASSWORD", "hunter22")},
		{"a list", withEnv(`environment: ["PASSWORD=${PW}"]`), is("PASSWORD", "hunter22")},
		{"a bare name", withEnv(`environment: [DB_PASS, MODE]`), is("DB_PASS", "hunter33")},
		{"an env file", web(`env_file: a`).with("a", "TOKEN=t\nMODE=x"), is("TOKEN", "t")},
		{"a raw env file", web(`env_file: [{path: a, format: raw}]`).with("a", `TOKEN="$t`), is("TOKEN", `"$t`)},
		{"a URL", withEnv(`environment: {URL: "pg://app:${PW}@db"}`), is("URL", "pg://app:hunter22@db")},
		{"a part of a text", withEnv(`environment: {DSN: "host=db pw=${DB_PASS}"}`), is("DSN", "host=db pw=hunter33")},
		{"x-paceline", withEnv(`x-paceline: {template: {environment: {PASSWORD: "${PW}"}}}`), is("PASSWORD", "hunter22")},
		{"a final line end", web(`env_file: a`).with("a", `KEY="a\n"`), is("KEY", "a\n\n")},
		{"names that differ in case", withEnv(`environment: {db_pass: "${PW}", DB_PASS: "${DB_PASS}"}`), is("db_pass", "hunter22", "DB_PASS", "hunter33")},
		{"the value of a setting", web(`environment: [MODE]`).with(".env", "MODE=production\nPASSENGER_APP_ENV=production"), is()},
		{"a literal", withEnv(`environment: {PASSWORD: postgres}`), is()},
		{"a default", withEnv(`environment: {PASSWORD: "${OTHER:-postgres}"}`), is()},
		{"an empty value", withEnv(`environment: {PASSWORD: "${EMPTY}"}`), is()},
		{"a path and a switch", withEnv(`environment: {KEY_FILE: "${KEY_FILE}", ALLOW_EMPTY_PASSWORD: "${ON}"}`), is()},
		{"a variable in expand", withEnv(`x-paceline: {template: {environment: {PASSWORD: "${PW}"}, expand: [PASSWORD]}}`), is()},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := c.files.translate(t, compose.Facts{}).secretVariables(t); !maps.Equal(got, c.want) {
				t.Errorf("the secrets are %q, want %q", got, c.want)
			}
		})
	}
}

// Logs mask the value of a secret, so a setting must not become one.
func TestOnlyPasswordsBecomeSecrets(t *testing.T) {
	for _, c := range []struct {
		line     string
		isSecret bool
	}{
		{"PGPASSWORD=hunter22", true},
		{"DB_PASSWORD=1234", true},
		{"DB_PWD=hunter22", true},
		{"DB_PASSWORD_ORDERS=hunter22", true},
		{"SECRET_KEY_BASE=9f2c81d7", true},
		{"APIKEY=abc123", true},
		{"API_KEY2=abc123", true},
		{"NONCE_SALT=abc123", true},
		{"JWT_SECRET=/x9Qk/3vTz+a", true},
		{"Jwt__SecretKey=abc123", true},
		{"DB=Server=db;Password=hunter22", true},
		{"TOKEN_URL=https://app:hunter22@idp", true},
		{"VAULT_SECRET_ID=6a174c20-f6de", true},
		{"DB_PASSWORD_USER=x9Qk3vTz81ab", true},
		{"JWT_SECRET_BACKEND=x9Qk3vTz81ab", true},
		{"DB_PASSWORD_ROOT=83920174", true},

		{"SECRET_BACKEND=vault", false},
		{"SECRET_BACKEND=/run/secrets/backend", false},
		{"AWS_ACCESS_KEY_ID=AKIAIOSFODNN7EXAMPLE", false},
		{"PASSWORD_RESET_TIMEOUT=259200", false},
		{"PASSWORD_MAX_AGE=86400", false},
		{"TOKEN_TTL=3600", false},
		{"TOKEN_EXPIRES_IN=7days", false},
		{"MAX_TOKENS=4096", false},
		{"SALT_ROUNDS=12", false},
		{"PASSWORD_RESET_WINDOW=900s", false},
		{"PASSENGER_APP_ENV=production", false},
		{"PASSENGER_LOG_LEVEL=info", false},
		{"TOKENIZER=default", false},
		{"KEYCLOAK_REALM=master", false},
		{"TOKEN_ISSUER=production", false},
		{"TOKEN_URL=https://idp/token", false},
		{"REDIS_KEY_PREFIX=shop", false},
		{"CACHE_BYPASS=admin", false},
		{"STRIPE_PUBLIC_KEY=pk_123", false},
		{"TLS_KEY=/certs/site.key", false},
		{"ALLOW_EMPTY_PASSWORD=1", false},
	} {
		t.Run(c.line, func(t *testing.T) {
			got := web(`env_file: a`).with("a", c.line).translate(t, compose.Facts{}).secretVariables(t)
			if isSecret := len(got) > 0; isSecret != c.isSecret {
				t.Errorf("it is a secret: %t, want %t", isSecret, c.isSecret)
			}
		})
	}
}

func TestAConnectionStringInACommandIsAWarning(t *testing.T) {
	project := web(`command: [app, --db, "${CONN}"]`).with(".env", "CONN=Server=db;Password=hunter2x")
	project.translate(t, compose.Facts{}).expect(t, want{note: "the value of CONN is in a command"})
}

func TestTooManyPasswordsRefuseNoProject(t *testing.T) {
	var env strings.Builder
	for k := range 65 {
		fmt.Fprintf(&env, "TOKEN_%02d=value\n", k)
	}

	out := web(`env_file: a`).with("a", env.String()).translate(t, compose.Facts{})
	out.expect(t, want{fields: is("template/shop-web environment", `{"TOKEN_64":"value"}`), note: "TOKEN_64 of service web stays readable"})
}

func TestPasswordsOfARunningProject(t *testing.T) {
	project := func(env string) files { return web(`environment: {PASSWORD: "${PW:-postgres}"}`).with(".env", env) }
	asSecret := is("template/shop-web secrets.PASSWORD.secret", `"`+fsm.VariableSecretName("shop-web", "PASSWORD")+`"`, "template/shop-web environment", "null")

	plain := project("PW=real").translate(t, compose.Facts{KeepsPlainPasswords: true})
	plain.expect(t, want{fields: is("template/shop-web environment", `{"PASSWORD":"real"}`), note: "stored in plain text until"})

	converted := project("PW=real").translate(t, plain.applied(t))
	converted.expect(t, want{fields: asSecret})
	project("PW=other").translate(t, plain.applied(t)).expect(t, want{review: "the variable PASSWORD"})

	// The node compares the default with the secret, and asks for the review.
	project("").translate(t, converted.applied(t)).expect(t, want{fields: asSecret})
}
