package gateway

import (
	"errors"
	"net/http"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

// history answers with one page of a key's versions.
func (x *v1) history() error {
	ctx, key := x.r.Context(), []byte(x.r.PathValue("key"))
	var page client.KeyHistory
	err := x.g.process.reads.run(ctx, 0, func() (err error) {
		page, err = x.store.KeyHistory(ctx, key, x.r.URL.Query().Get("cursor"))
		return err
	})
	switch {
	case errors.Is(err, client.ErrHistoryCursor):
		return bad("%v: pass the cursor of the page before, or none", client.ErrHistoryCursor)
	case errors.Is(err, client.ErrHistoryReplaced):
		return &refusal{http.StatusGone, client.ErrHistoryReplaced.Error() + ": read it again without a cursor"}
	case err != nil:
		return err
	}
	if err := reserve(ctx, sizeOf(client.Revision{Events: page.Versions})); err != nil {
		return err
	}
	x.w.Header().Set("Content-Type", "application/json")
	out := v1Writer{to: x.w}
	out.history(&page)
	_ = out.flush() // fails only if the caller has gone
	return nil
}

func (w *v1Writer) history(page *client.KeyHistory) {
	w.printf(`{"complete_from":%d`, page.CompleteFrom)
	if page.Cursor != "" {
		w.text("cursor", []byte(page.Cursor))
	}
	w.printf(`,"restored":%d,"revision":%d,"versions":[`, page.Restored, page.Revision)
	for i := range page.Versions {
		w.separate(i)
		w.version(&page.Versions[i])
	}
	w.printf("]}\n")
}

func (w *v1Writer) version(e *kv.Event) {
	if e.Deleted {
		w.printf(`{"deleted":true,"mod":%d`, e.KV.Mod)
	} else {
		w.printf(`{"create":%d,"mod":%d,"version":%d`, e.KV.Create, e.KV.Mod, e.KV.Version)
		w.text("value", e.KV.Value)
	}
	if e.KV.Lease != 0 {
		w.printf(`,"lease":"%x"`, e.KV.Lease)
	}
	by := e.Writer
	if by == nil {
		w.printf(`,"writer":null}`)
		return
	}
	w.printf(`,"writer":{"cause":"%s","time":"%s"`, by.Cause, time.Unix(by.Second, 0).UTC().Format(time.RFC3339))
	if by.Client != (kv.WriterKey{}) {
		w.printf(`,"client":"%s"`, by.Client)
	}
	if by.User != "" {
		w.text("user", []byte(by.User))
		w.printf(`,"delegated":%t`, by.Delegated)
	}
	w.printf("}}")
}
