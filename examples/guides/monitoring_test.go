package guides

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/rheo-go/rheo/dashboard"
	"github.com/rheo-go/rheo/rheotest"
)

func TestMountDashboard(t *testing.T) {
	client := rheotest.New(t, "orders")
	mux := http.NewServeMux()
	server := &http.Server{Handler: mux}
	requireLogin := func(next http.Handler) http.Handler { return next }

	pages := dashboard.New(client, &dashboard.Options{Hosts: []string{"admin.example.com"}})
	mux.Handle("/rheo/", requireLogin(pages)) // requireLogin is your own middleware
	server.RegisterOnShutdown(pages.Close)

	response := httptest.NewRecorder()
	mux.ServeHTTP(response, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "http://admin.example.com/rheo/", http.NoBody))
	expect(t, response.Code, "200")
	must(t, server.Shutdown(t.Context()))
}
