package memstore

import (
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// A trim frees a chunk only when all of its events are gone.
func TestTrimAroundTheEndOfAChunk(t *testing.T) {
	t.Parallel()
	ctx, m := t.Context(), New(nil)
	orders, err := rheo.New(m, nil).EnsureStream(ctx, "orders", nil)
	if err != nil {
		t.Fatal(err)
	}
	stored, err := orders.Append(ctx, make([]rheo.Event, chunkSize+2)...)
	if err != nil {
		t.Fatal(err)
	}
	for through := int64(chunkSize - 2); through <= chunkSize+1; through++ {
		if _, err := m.Trim(ctx, store.TrimRequest{Stream: "orders", Through: []int64{through}, Limit: chunkSize}); err != nil {
			t.Fatal(err)
		}
		first, err := m.Read(ctx, store.ReadRequest{Stream: "orders", Limit: 1})
		if err != nil || len(first) != 1 || first[0].ID != stored[through].ID {
			t.Errorf("after a trim through %d the log begins with %+v, %v", through, first, err)
		}
	}
}
