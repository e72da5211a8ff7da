package rheo_test

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/memstore"
)

func TestErrorsDoNotRepeatHugeInput(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	huge := strings.Repeat("ä", 50_000)
	client := rheo.New(memstore.New(nil), nil)
	stream, err := client.EnsureStream(ctx, "orders", nil)
	if err != nil {
		t.Fatal(err)
	}
	query := func(c rheo.Condition) error {
		return errorOf(rheo.Collect(stream.Query(ctx, rheo.Filter{Where: []rheo.Condition{c}}, nil)))
	}
	for input, err := range map[string]error{
		"new stream":      errorOf(client.EnsureStream(ctx, huge, nil)),
		"stream":          errorOf(client.Stream(huge).Append(ctx, rheo.Event{})),
		"stream of group": errorOf(client.Stream(huge).Group("g").Info(ctx)),
		"group":           errorOf(stream.EnsureGroup(ctx, huge, nil)),
		"ordering":        errorOf(stream.EnsureGroup(ctx, "g", &rheo.GroupConfig{Ordering: rheo.Ordering(huge)})),
		"position":        errorOf(stream.EnsureGroup(ctx, "g", &rheo.GroupConfig{Start: rheo.Position(huge)})),
		"other position":  errorOf(stream.EnsureGroup(ctx, "g", &rheo.GroupConfig{Start: rheo.Position("0@" + huge)})),
		"ID":              errorOf(stream.Append(ctx, rheo.Event{}, rheo.Event{ID: huge})),
		"key":             errorOf(stream.AppendExpecting(ctx, huge, 0, rheo.Event{Key: huge + "x"})),
		"payload":         errorOf(stream.Append(ctx, rheo.Event{Payload: rheo.JSON(json.Number(huge))})),
		"scheduled name":  errorOf(stream.Cancel(ctx, "", huge)),
		"field":           query(rheo.Condition{Field: huge, Op: "="}),
		"operator":        query(rheo.Condition{Field: "key", Op: huge}),
		"time":            query(rheo.Condition{Field: "timestamp", Op: "=", Value: huge}),
		"number":          query(rheo.Condition{Field: "payload", Op: "=", Value: json.Number(huge)}),
	} {
		if !errors.Is(err, rheo.ErrInvalid) && !errors.Is(err, rheo.ErrNotFound) {
			t.Errorf("%s: %.300v", input, err)
		} else if len(err.Error()) > 400 {
			t.Errorf("%s: the error has %d bytes: %.300v", input, len(err.Error()), err)
		}
	}

	longest := strings.Repeat("n", 255)
	if err := errorOf(client.Stream(longest).Info(ctx)); !strings.Contains(err.Error(), longest) {
		t.Errorf("a valid name is cut: %v", err)
	}
}

func errorOf[T any](_ T, err error) error { return err }
