package cli

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestWebhook(t *testing.T) {
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var event struct {
			Data    struct{ Status int }
			Attempt int
		}
		if json.NewDecoder(r.Body).Decode(&event) != nil || r.Header.Get("Webhook-Signature") == "" {
			t.Errorf("request %v", r)
		}
		if event.Attempt > 1 {
			return
		}
		http.Error(w, "no street", event.Data.Status)
	}))
	defer service.Close()
	s := newShell(t)
	s.ok("stream", "create", "jobs")
	s.ok("group", "create", "jobs", "g", "--min-retry-delay", "1ms")
	s.stdin = `{"status":200}` + "\n" + `{"status":422}` + "\n" + `{"status":503}` + "\n"
	s.ok("append", "jobs")
	const secret = "whsec_MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIz"
	for _, tt := range []struct{ secret, url, want string }{
		{"", service.URL, "export RHEO_WEBHOOK_SECRET="},
		{"short", service.URL, "24 to 64 random bytes"},
		{secret, "", "--webhook"}, // a variable of the shell is not set: the events must not be printed and finished
		{secret, "localhost", "must look like"},
		{secret, service.URL, "handled 4 events: 2 acknowledged, 1 failed, 1 rejected"},
	} {
		t.Setenv(webhookSecretVariable, tt.secret)
		contains(t, s.run("consume", "jobs", "g", "--until-empty", "--webhook", tt.url).stderr, tt.want)
	}
	contains(t, s.ok("dead-letters", "jobs", "g"), "webhook: status 422: no street")

	s.stdin = `{"status":410}`
	s.ok("append", "jobs")
	contains(t, s.run("consume", "jobs", "g", "--limit", "1", "--webhook", service.URL).stderr, "is gone (status 410)", "0 rejected; 1 had to wait")
}
