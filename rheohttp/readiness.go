package rheohttp

import (
	"net/http"

	"github.com/rheo-go/rheo"
)

// NewReadinessHandler returns a readiness probe that covers all of the client's consumers and receivers:
//
//	mux.Handle("GET /readyz", rheohttp.NewReadinessHandler(client))
//
// It responds with 200, or with 503 and the error from [rheo.Client.Ready]. That error may reveal details of your
// database, so expose the endpoint only internally. Do not use it as a liveness probe, because consumers reconnect
// on their own.
func NewReadinessHandler(client *rheo.Client) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if err := client.Ready(); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
}
