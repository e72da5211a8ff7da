package storeparts_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
)

func TestLedgerOfANewerVersionIsNotCalledDamaged(t *testing.T) {
	_, err := storeparts.DecodeLedger([]byte{200, 1, 2, 3, 4, 5}, 0, 3)
	if !errors.Is(err, rheo.ErrRefused) || !strings.Contains(err.Error(), "a newer version wrote this") ||
		strings.Contains(err.Error(), "damaged") || strings.Contains(err.Error(), "backup") {
		t.Errorf("got %v, want an error that blames a newer version, and no damage", err)
	}
}
