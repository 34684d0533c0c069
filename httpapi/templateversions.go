package httpapi

import (
	"fmt"
	"net/http"
	"strconv"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

func templateVersionRoutes() []*route {
	const tag, one = "templates", "/v1/templates/{template}"
	return []*route{
		{id: "list-template-versions", method: http.MethodGet, path: one + "/versions", tag: tag, summary: "List a template's retained versions, newest first",
			access: Viewer, read: true, paged: true, answer: client.List[fsm.Template]{}, labelled: true, handle: listTemplateVersions},
		{id: "get-template-version", method: http.MethodGet, path: one + "/versions/{version}", tag: tag, summary: "Read one version of a template",
			access: Viewer, read: true, answer: fsm.Template{}, etag: etagOfRow, handle: getTemplateVersion},
		{id: "diff-template-versions", method: http.MethodGet, path: one + "/diff", tag: tag, summary: "List the fields that differ between two versions, omitting the values of environment variables",
			access: Viewer, read: true, answer: client.List[fsm.Difference]{}, handle: diffTemplateVersions,
			query: []param{{name: "from", kind: "integer", doc: "The version to compare from; the current one by default."}, {name: "to", kind: "integer", doc: "The version to compare to; the current one by default."}}},
	}
}

func listTemplateVersions(c *call) error {
	p, s, err := c.statePage()
	if err != nil {
		return err
	}
	current, err := s.Templates.Lookup(c.param("template"))
	if err != nil {
		return err
	}
	versions := func(yield func(string, *fsm.Template) bool) {
		next := func(_ string, t *fsm.Template) bool { return yield(fmt.Sprintf("%016d", t.Version), t) }
		if next("", current) {
			s.TemplateVersions.Backward(current.Name + "/")(next)
		}
	}
	return list(c, p, each(versions, c.viewTemplate), p.beyond(), nil)
}

func getTemplateVersion(c *call) error {
	find := func(s *fsm.State) (*fsm.Template, error) { return c.templateVersion(s, c.param("version")) }
	return showAs(c, find, func(t *fsm.Template) error { return c.json(http.StatusOK, c.viewTemplate(t)) })
}

func diffTemplateVersions(c *call) error {
	s, err := c.state()
	if err != nil {
		return err
	}
	from, err := c.templateVersion(s, c.query.Get("from"))
	if err != nil {
		return err
	}
	to, err := c.templateVersion(s, c.query.Get("to"))
	if err != nil {
		return err
	}
	return c.json(http.StatusOK, client.List[fsm.Difference]{Items: append([]fsm.Difference{}, fsm.CompareTemplates(from, to)...)})
}

// templateVersion finds a version of the template that the path names; "" is the current one.
func (c *call) templateVersion(s *fsm.State, version string) (*fsm.Template, error) {
	current, err := s.Templates.Lookup(c.param("template"))
	if err != nil || version == "" {
		return current, err
	}
	n, _ := strconv.Atoi(version) // there is no version 0
	if t, err := s.TemplateAt(current.Name, n); err == nil {
		return t, nil
	}
	return nil, fsm.Errorf(fsm.NotFound, "template", current.Name, "has no version %.20s", version).
		WithHint("list the retained versions: paceline template versions %s", current.Name)
}
