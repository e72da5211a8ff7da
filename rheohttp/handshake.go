package rheohttp

import (
	"net/http"
	"strings"
)

// answerHandshake answers the request with which a sender asks whether it may deliver events here. The webhook specification of CloudEvents
// has it, so that nobody can point a sender at a service that does not expect it.
func (h *cloudEventsHandler) answerHandshake(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Allow", h.allowedMethods())
	origin := r.Header.Get("WebHook-Request-Origin")
	switch {
	case origin == "":
		http.Error(w, "name the sender in the header WebHook-Request-Origin", http.StatusBadRequest)
	case !h.allowsOrigin(origin):
		http.Error(w, "this origin may not deliver events here", http.StatusForbidden)
	default:
		w.Header().Set("WebHook-Allowed-Origin", origin)
		w.Header().Set("WebHook-Allowed-Rate", "*")
	}
}

func (h *cloudEventsHandler) allowsOrigin(origin string) bool {
	for allowed := range strings.FieldsSeq(h.options.AllowedOrigins) {
		if allowed == "*" || strings.EqualFold(allowed, origin) {
			return true
		}
	}
	return false
}

func (h *cloudEventsHandler) allowedMethods() string {
	if h.options.AllowedOrigins == "" {
		return "POST, PUT"
	}
	return "POST, PUT, OPTIONS"
}
