package console

import (
	"net/http"
	"strconv"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/health"
)

const eventsPerPage = 50

type eventPage struct {
	health.History
	Kinds []string `json:"kinds"`
}

// events lists the newest events of "kind" below the ID "before". Both are optional.
func (c *connection) events(r *http.Request) (page eventPage, err error) {
	f := health.EventFilter{Limit: eventsPerPage}
	if f.Before, err = strconv.ParseUint("0"+r.FormValue("before"), 10, 64); err != nil {
		return page, badRequest("the ID of an event must be a positive number")
	}
	if kind := r.FormValue("kind"); kind != "" {
		if f.Kinds, err = health.ParseEventKinds(kind); err != nil {
			return page, badRequest(err.Error())
		}
	}
	if _, err := c.view(); err != nil {
		return page, err
	}
	page.Kinds = directory.EventKindNames()
	page.History, err = health.ReadHistory(r.Context(), c.admin, f)
	return page, err
}
