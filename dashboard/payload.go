package dashboard

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jsonscan"
)

// With [Options.ShowPayload], a program hides parts of its payloads from the people who use the pages. A search must
// not give these parts away: a person who may ask the store for payload.iban = "DE02…" learns the value from the
// answer. So conditions on payloads are applied here, to what people may see.

// showPayload returns the payload as people may see it. Each payload passes it before a page shows or searches it.
func (d *Dashboard) showPayload(e rheo.Event) (shown json.RawMessage) {
	if d.options.ShowPayload == nil {
		return e.Payload
	}
	defer func() {
		if v := recover(); v != nil { // its value may contain what has to stay hidden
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

// searchesShownPayload reports whether a search is about payloads that the store does not have in this form.
func (d *Dashboard) searchesShownPayload(s *search) bool {
	return d.options.ShowPayload != nil && slices.ContainsFunc(s.Conditions, func(c condition) bool { return isPayloadField(c.Field) })
}

// parseShownSearch returns the part of a search that the store can apply, and a function for the rest. If the store compared payloads,
// its answers would tell people what Options.ShowPayload hides.
func (d *Dashboard) parseShownSearch(s *search) (stored rheo.Filter, matches func(e rheo.Event) bool, err error) {
	stored, err = s.filter()
	if err != nil || !d.searchesShownPayload(s) {
		return stored, func(rheo.Event) bool { return true }, err
	}
	meetsAll, err := stored.Matcher()
	stored.Where = slices.DeleteFunc(stored.Where, func(c rheo.Condition) bool { return isPayloadField(c.Field) })
	return stored, func(e rheo.Event) bool {
		e.Payload = d.showPayload(e)
		return meetsAll(&e)
	}, err
}
