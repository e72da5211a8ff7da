package rheohttp

import (
	"net/http"
	"strings"
)

// answerHandshake answers the OPTIONS request with which a sender asks for permission to deliver events. The
// CloudEvents webhook specification defines this handshake so that a sender cannot be aimed at an unsuspecting service.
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
