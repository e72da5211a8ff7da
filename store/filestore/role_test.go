package filestore_test

import (
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/filestore"
)

func TestOwnerLearnsWhoSetsTheFilter(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	dir := t.TempDir()
	owner := filestore.New(dir, nil)
	defer owner.Close()
	if _, err := rheo.New(owner, nil).EnsureStream(ctx, "orders", nil); err != nil {
		t.Fatal(err)
	}
	joined := filestore.Join(dir, nil)
	defer joined.Close()
	for _, role := range []string{"program", "operator"} {
		stream := rheo.New(joined, &rheo.Options{IsOperator: role == "operator"}).Stream("orders")
		group, err := stream.EnsureGroup(ctx, "billing", &rheo.GroupConfig{Filter: rheo.Filter{Types: []string{role}}})
		if err != nil {
			t.Fatal(err)
		}
		info, err := group.Info(ctx)
		if err != nil || info.FilterSetBy != role {
			t.Errorf("the filter of the %s was set by %q, %v", role, info.FilterSetBy, err)
		}
	}
}

func TestOwnerLearnsWhoLowersALimit(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	dir := t.TempDir()
	owner := filestore.New(dir, nil)
	defer owner.Close()
	orders, err := rheo.New(owner, nil).EnsureStream(ctx, "orders", &rheo.StreamConfig{MaxEvents: 100})
	if err != nil {
		t.Fatal(err)
	}
	joined := filestore.Join(dir, nil)
	defer joined.Close()
	for _, c := range []struct {
		isOperator bool
		want       int64
	}{{false, 100}, {true, 10}} {
		_, err := rheo.New(joined, &rheo.Options{IsOperator: c.isOperator}).EnsureStream(ctx, "orders", &rheo.StreamConfig{MaxEvents: 10})
		if err != nil {
			t.Fatal(err)
		}
		info, err := orders.Info(ctx)
		if err != nil || info.Config.MaxEvents != c.want {
			t.Errorf("%+v: the limit is %d, %v", c, info.Config.MaxEvents, err)
		}
	}
}
