package rheo_test

import (
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/memstore"
)

func TestJSONOfHealthHasItsError(t *testing.T) {
	t.Parallel()
	group := rheo.New(memstore.New(nil), nil).Stream("orders").Group("billing")
	health := rheo.NewConsumer(group, nil, nil).Health()
	text := string(rheo.JSON(health))
	if !strings.Contains(text, `"error":`+string(rheo.JSON(health.Err.Error()))) {
		t.Errorf("%s lacks the error %q", text, health.Err)
	}
}
