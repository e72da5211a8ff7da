package dashboard

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jsonscan"
)

// [Options.ShowPayload] lets a program hide parts of its payloads from the dashboard's users. A search must not leak
// those parts: anyone who can ask the store for payload.iban = "DE02…" learns the value from the result. This file
// therefore evaluates payload conditions itself, against the transformed payload.

// showPayload applies Options.ShowPayload. Every payload must go through it before it is shown or searched.
func (d *Dashboard) showPayload(e rheo.Event) (shown json.RawMessage) {
	if d.options.ShowPayload == nil {
		return e.Payload
	}
	defer func() {
		if v := recover(); v != nil { // don't show the panic value, which may contain hidden data
			shown = rheo.JSON("This payload is hidden, because Options.ShowPayload has panicked.")
			d.logPanic.Do(func() {
				d.options.Logger.Error("Options.ShowPayload of the dashboard has panicked", "id", e.ID, "panic", v)
			})
		}
	}()
	shown = d.options.ShowPayload(e)
	if jsonscan.Validate(shown) != nil {
		return rheo.JSON(strings.ReplaceAll(string(shown), "\x00", "\uFFFD"))
	}
	return shown
}

func isPayloadField(name string) bool {
	return name == "payload" || strings.HasPrefix(name, "payload.")
}

// searchesShownPayload reports whether a search has payload conditions that must not be passed to the store.
func (d *Dashboard) searchesShownPayload(s *search) bool {
	return d.options.ShowPayload != nil && slices.ContainsFunc(s.Conditions, func(c condition) bool { return isPayloadField(c.Field) })
}

// parseShownSearch splits a search into a filter that is safe to pass to the store, and a function that checks the
// payload conditions.
func (d *Dashboard) parseShownSearch(s *search) (stored rheo.Filter, matches func(e rheo.Event) bool, err error) {
	stored, err = s.filter()
	if err != nil || !d.searchesShownPayload(s) {
		return stored, func(rheo.Event) bool { return true }, err
	}
	meetsAll, err := (&rheo.Filter{Where: stored.Where}).Matcher()
	stored.Where = slices.DeleteFunc(stored.Where, func(c rheo.Condition) bool { return isPayloadField(c.Field) })
	return stored, func(e rheo.Event) bool {
		e.Payload = d.showPayload(e)
		return meetsAll(&e)
	}, err
}
