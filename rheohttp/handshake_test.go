package rheohttp_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/rheo-go/rheo/rheohttp"
	"github.com/rheo-go/rheo/rheotest"
)

func TestHandshake(t *testing.T) {
	t.Parallel()
	stream := rheotest.New(t, "orders").Stream("orders")
	for _, tt := range []struct {
		allowed, origin string
		want            int
	}{
		{"", "grid.example", http.StatusMethodNotAllowed},
		{"shop.example grid.example", "Grid.Example", http.StatusOK},
		{"*", "grid.example", http.StatusOK},
		{"grid.example", "other.grid.example", http.StatusForbidden},
		{"grid.example", "*", http.StatusForbidden},
		{"*", "", http.StatusBadRequest},
	} {
		r := httptest.NewRequestWithContext(t.Context(), http.MethodOptions, "/", http.NoBody)
		r.Header.Set("WebHook-Request-Origin", tt.origin)
		w := httptest.NewRecorder()
		rheohttp.NewCloudEventsHandler(stream, &rheohttp.CloudEventsOptions{AllowedOrigins: tt.allowed}).ServeHTTP(w, r)
		var want [2]string // only these headers say yes; a sender ignores the status
		if tt.want == http.StatusOK {
			want = [2]string{tt.origin, "*"}
		}
		got := [2]string{w.Header().Get("WebHook-Allowed-Origin"), w.Header().Get("WebHook-Allowed-Rate")}
		if w.Code != tt.want || got != want || w.Header().Get("Allow") == "" {
			t.Errorf("%q allows %q: status %d, headers %v", tt.allowed, tt.origin, w.Code, w.Header())
		}
	}
}
