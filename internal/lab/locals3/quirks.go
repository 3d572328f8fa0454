package locals3

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"time"
)

// BareETags is a Hook for a store that matches If-Match only without quotes, as some versions of Ceph's gateway do.
func BareETags(w http.ResponseWriter, r *http.Request, store http.Handler) {
	if etag := r.Header.Get("If-Match"); strings.HasPrefix(etag, `"`) {
		Refuse(w, http.StatusPreconditionFailed, "PreconditionFailed")
		return
	} else if etag != "" {
		r.Header.Set("If-Match", `"`+etag+`"`)
	}
	store.ServeHTTP(w, r)
}

// Without returns a Hook for a store that does not implement a header.
func Without(header string) Hook {
	return func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if r.Header.Get(header) != "" {
			Refuse(w, http.StatusNotImplemented, "NotImplemented")
		} else {
			store.ServeHTTP(w, r)
		}
	}
}

// Archived returns a Hook for a store that has moved the objects with some keys to an archive class.
func Archived(keys ...string) Hook {
	return func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		switch {
		case Step(r) == "GET listing":
			reply := httptest.NewRecorder()
			store.ServeHTTP(reply, r)
			listing := storageClass.ReplaceAllString(reply.Body.String(), "")
			for _, key := range keys {
				listing = strings.Replace(listing, key+"</Key>", key+"</Key><StorageClass>GLACIER</StorageClass>", 1)
			}
			_, _ = fmt.Fprint(w, listing) // the client may be gone
		case r.Method == http.MethodGet && slices.Contains(keys, strings.TrimPrefix(r.URL.Path, "/"+Bucket+"/")):
			Refuse(w, http.StatusForbidden, "InvalidObjectState")
		default:
			store.ServeHTTP(w, r)
		}
	}
}

var storageClass = regexp.MustCompile(`<StorageClass>\w*</StorageClass>`)

// NoBlindOverwrites is a Hook for a bucket whose policy lets only a conditional put replace an object.
func NoBlindOverwrites(w http.ResponseWriter, r *http.Request, store http.Handler) {
	if r.Method == http.MethodPut && r.Header.Get("If-Match")+r.Header.Get("If-None-Match") == "" {
		head, reply := r.Clone(r.Context()), httptest.NewRecorder()
		head.Method, head.Body = http.MethodHead, http.NoBody
		store.ServeHTTP(reply, head)
		if reply.Code == http.StatusOK {
			Refuse(w, http.StatusForbidden, "AccessDenied")
			return
		}
	}
	store.ServeHTTP(w, r)
}

// IsSTS reports whether a request is one for STS, which a store may serve at its own endpoint.
func IsSTS(r *http.Request) bool { return r.Method == http.MethodPost && r.URL.Path == "/" }

// GrantRole answers a request for STS with the keys of a Server.
func GrantRole(w http.ResponseWriter, r *http.Request, lifetime time.Duration) {
	action := "AssumeRole"
	if r.FormValue("WebIdentityToken") != "" {
		action = "AssumeRoleWithWebIdentity"
	}
	_, _ = fmt.Fprintf(w, "<%[1]sResponse><%[1]sResult><Credentials><AccessKeyId>%s</AccessKeyId><SecretAccessKey>%s</SecretAccessKey>"+
		"<SessionToken>session</SessionToken><Expiration>%s</Expiration></Credentials></%[1]sResult></%[1]sResponse>",
		action, AccessKey, SecretKey, time.Now().Add(lifetime).UTC().Format(time.RFC3339)) // the client may be gone
}
