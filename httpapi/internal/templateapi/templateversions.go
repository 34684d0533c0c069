package templateapi

import (
	"fmt"
	"net/http"
	"strconv"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// TemplateVersionRoutes returns the routes of a template's versions.
func (h *Handlers) TemplateVersionRoutes() []*api.Route {
	const tag, one = "templates", "/v1/templates/{template}"
	return []*api.Route{
		{ID: "list-template-versions", Method: http.MethodGet, Path: one + "/versions", Tag: tag, Summary: "List a template's retained versions, newest first",
			Access: api.Viewer, Read: true, Paged: true, Answer: client.List[fsm.Template]{}, Labelled: true, Handle: listTemplateVersions},
		{ID: "get-template-version", Method: http.MethodGet, Path: one + "/versions/{version}", Tag: tag, Summary: "Read one version of a template",
			Access: api.Viewer, Read: true, Answer: fsm.Template{}, ETag: api.ETagOfRow, Handle: getTemplateVersion},
		{ID: "diff-template-versions", Method: http.MethodGet, Path: one + "/diff", Tag: tag, Summary: "List the fields that differ between two versions, omitting the values of environment variables",
			Access: api.Viewer, Read: true, Answer: client.List[fsm.Difference]{}, Handle: diffTemplateVersions,
			Query: []api.Param{{Name: "from", Kind: "integer", Doc: "The version to compare from; the current one by default."}, {Name: "to", Kind: "integer", Doc: "The version to compare to; the current one by default."}}},
	}
}

func listTemplateVersions(c *api.Call) error {
	p, s, err := c.StatePage()
	if err != nil {
		return err
	}
	current, err := s.Templates.Lookup(c.Param("template"))
	if err != nil {
		return err
	}
	versions := func(yield func(string, *fsm.Template) bool) {
		next := func(_ string, t *fsm.Template) bool { return yield(fmt.Sprintf("%016d", t.Version), t) }
		if next("", current) {
			s.TemplateVersions.Backward(current.Name + "/")(next)
		}
	}
	view := func(t *fsm.Template) *client.TemplateView { return viewTemplate(c, t) }
	return api.ListPage(c, p, api.MapRows(versions, view), p.Beyond(), nil)
}

func getTemplateVersion(c *api.Call) error {
	find := func(c *api.Call, s *fsm.State) (*fsm.Template, error) {
		return templateVersion(c, s, c.Param("version"))
	}
	return api.ShowAs(c, find, func(t *fsm.Template) error { return c.JSON(http.StatusOK, viewTemplate(c, t)) })
}

func diffTemplateVersions(c *api.Call) error {
	s, err := c.State()
	if err != nil {
		return err
	}
	from, err := templateVersion(c, s, c.Query.Get("from"))
	if err != nil {
		return err
	}
	to, err := templateVersion(c, s, c.Query.Get("to"))
	if err != nil {
		return err
	}
	return c.JSON(http.StatusOK, client.List[fsm.Difference]{Items: append([]fsm.Difference{}, fsm.CompareTemplates(from, to)...)})
}

// templateVersion finds a version of the template that the path names; "" is the current one.
func templateVersion(c *api.Call, s *fsm.State, version string) (*fsm.Template, error) {
	current, err := s.Templates.Lookup(c.Param("template"))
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
