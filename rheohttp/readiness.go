package rheohttp

import (
	"net/http"

	"github.com/rheo-go/rheo"
)

// NewReadinessHandler answers a readiness probe for all consumers and receivers of the client:
//
//	mux.Handle("GET /readyz", rheohttp.NewReadinessHandler(client))
//
// The status is 200, or 503 with the error of [rheo.Client.Ready]. That can name your database, so serve it only in
// your own network. Do not use it as a liveness probe: consumers reconnect by themselves.
func NewReadinessHandler(client *rheo.Client) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if err := client.Ready(); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
}
