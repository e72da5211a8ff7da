package settings_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/settings"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestKeepUnknown(t *testing.T) {
	t.Parallel()
	type known struct {
		Limit  int         `json:"limit,omitempty"`
		Filter rheo.Filter `json:"filter,omitzero"`
	}
	hasKey := rheo.Condition{Field: "key", Op: "exists"}
	hasType := rheo.Condition{Field: "type", Op: "exists"}
	for name, c := range map[string]struct {
		stored string
		value  known
		want   string
	}{
		"nothing stored":         {"", known{Limit: 1}, `{"limit":1}`},
		"a changed field":        {`{"limit":1,"new":[null,1e400]}`, known{Limit: 2}, `{"limit":2,"new":[null,1e400]}`},
		"a removed field":        {`{"limit":1,"new":null}`, known{}, `{"new":null}`},
		"a stored zero":          {`{"limit":0}`, known{Limit: 2}, `{"limit":2}`},
		"a removed object":       {`{"filter":{"keys":["a"]},"new":1}`, known{}, `{"new":1}`},
		"in a removed object":    {`{"filter":{"keys":["a"],"new":1}}`, known{}, `{"filter":{"new":1}}`},
		"an object without more": {`{"filter":{"new":1}}`, known{Filter: rheo.Filter{Keys: []string{"a"}}}, `{"filter":{"keys":["a"],"new":1}}`},
		"in a list": {
			`{"filter":{"where":[{"field":"key","op":"exists","new":1},{"field":"id","op":"exists","new":2}]}}`,
			known{Filter: rheo.Filter{Where: []rheo.Condition{hasType, hasKey}}},
			`{"filter":{"where":[{"field":"type","op":"exists"},{"field":"key","new":1,"op":"exists"}]}}`,
		},
	} {
		if got, err := settings.KeepUnknown(c.stored, c.value); got != c.want || err != nil {
			t.Errorf("%s: got %s, %v; want %s", name, got, err, c.want)
		}
	}
}

// A database may store the document in its own form, as PostgreSQL does with spaces and numbers.
func TestStartWithoutChangeKeepsTheDocument(t *testing.T) {
	t.Parallel()
	const document = `{"filter": {"where": [{"op": ">", "field": "payload.total", "value": 1000000000000000000000}]}, "future": 5}`
	stored, err := settings.DecodeGroup(document)
	if err != nil {
		t.Fatal(err)
	}
	wanted := rheo.GroupConfig{MaxAttempts: 25, Filter: rheo.Filter{Where: []rheo.Condition{{Field: "payload.total", Op: ">", Value: 1e21}}}}
	if got, err := settings.EnsureGroup(t.Context(), wanted)(stored); got.Document() != document || err != nil {
		t.Errorf("got %s, %v", got.Document(), err)
	}
}
