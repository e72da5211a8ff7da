package dashboard_test

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/dashboard"
	"github.com/rheo-go/rheo/store/memstore"
)

// Mount the dashboard in your own server, behind your login.
func Example() {
	ctx := context.Background()
	client := rheo.New(memstore.New(nil), nil)
	pages := dashboard.New(client, &dashboard.Options{
		Name:  "shop, production",
		Hosts: []string{"admin.example.com"},
		User: func(r *http.Request) string { // who may change what becomes of events
			name, _, _ := r.BasicAuth()
			return name
		},
	})
	defer pages.Close()

	mux := http.NewServeMux()
	mux.Handle("/rheo/", requireLogin(pages))
	server := &http.Server{Addr: "127.0.0.1:0", Handler: mux}
	server.RegisterOnShutdown(pages.Close) // ends the pages that are open

	for _, name := range []string{"", "nadia"} {
		r, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://admin.example.com/rheo/", http.NoBody)
		if err != nil {
			log.Fatal(err)
		}
		if name != "" {
			r.SetBasicAuth(name, "secret")
		}
		response := httptest.NewRecorder()
		server.Handler.ServeHTTP(response, r)
		fmt.Println(response.Code, http.StatusText(response.Code))
	}
	// Output:
	// 401 Unauthorized
	// 200 OK
}

// requireLogin stands for the login that your server has.
func requireLogin(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, password, _ := r.BasicAuth(); password != "secret" {
			http.Error(w, "log in first", http.StatusUnauthorized)
			return
		}
		next.ServeHTTP(w, r)
	})
}
