package httpapi_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// documented is an operation as a reader of the OpenAPI document sees it.
type documented struct {
	Method, Path string
	OperationID  string
	Parameters   []documentedParam
	RequestBody  struct{ Content map[string]documentedBody }
}

type documentedParam struct {
	Name, In string
	Required bool
	Example  any
	Schema   *schema
}

type documentedBody struct {
	Example json.RawMessage
	File    string `json:"x-paceline-example-file"`
	Schema  *schema
}

var rawDocument = sync.OnceValues(httpapi.Document)

// documentedOperations returns the operations of the document by their IDs.
var documentedOperations = sync.OnceValues(func() (map[string]documented, error) {
	raw, err := rawDocument()
	if err != nil {
		return nil, err
	}
	var doc struct {
		Paths map[string]map[string]documented
	}
	if err := json.Unmarshal(raw, &doc); err != nil {
		return nil, err
	}

	byID := map[string]documented{}
	for path, methods := range doc.Paths {
		for method, op := range methods {
			op.Method, op.Path = strings.ToUpper(method), path
			byID[op.OperationID] = op
		}
	}
	return byID, nil
})

func operationOf(t testing.TB, id string) documented {
	t.Helper()
	all, err := documentedOperations()
	must(t, err)
	op, exists := all[id]
	if !exists {
		t.Fatalf("there is no operation %s", id)
	}
	return op
}

// checkExample returns an error if the example of an operation lacks a part.
func (op documented) checkExample() error {
	for _, p := range op.Parameters {
		if p.Required && p.Example == nil {
			return fmt.Errorf("%s needs an example of the parameter %s in examples.go", op.OperationID, p.Name)
		}
	}
	for _, body := range op.RequestBody.Content {
		if body.Example == nil && body.File == "" {
			return fmt.Errorf("%s needs an example body in examples.go", op.OperationID)
		}
	}
	return nil
}

// isWebSocket reports whether an operation upgrades its connection, which a recorder cannot do.
func isWebSocket(path string) bool { return strings.HasSuffix(path, "/console") }

// Every operation has an example, which succeeds with a response that fits the document.
func TestEveryExampleSucceeds(t *testing.T) {
	tier.SkipWithRaceDetector(t)
	c := readContract(t, newAPI(t))
	for _, r := range httpapi.Routes() {
		t.Run(r.ID, func(t *testing.T) {
			must(t, operationOf(t, r.ID).checkExample())
			if isWebSocket(r.Path) {
				return
			}

			w := newFixture(t, r.ID).try()
			if w.Code/100 != 2 {
				t.Fatalf("status %d: %s", w.Code, w.Body)
			}
			c.check(t, r.Method, r.Path, w)
		})
	}

	for _, id := range httpapi.IDsOfExamples() {
		operationOf(t, id)
	}
}

func TestAMissingExampleIsFound(t *testing.T) {
	var withBody documented
	withBody.RequestBody.Content = map[string]documentedBody{"application/json": {}}
	withParam := documented{Parameters: []documentedParam{{Name: "thing", In: "path", Required: true}}}

	for _, planted := range []documented{withBody, withParam} {
		if planted.checkExample() == nil {
			t.Errorf("accepted: %+v", planted)
		}
	}
}
