//go:build released

package rolling

import (
	"os"
	"testing"

	"github.com/rheo-go/rheo"
)

// applyVersion makes the changes of the settings that this version of the shop brings.
func applyVersion(config *rheo.GroupConfig) {
	config.MaxAttempts = 200
}

// In a release, this file is compiled with shop_test.go alone.
func TestMain(*testing.M) { os.Exit(shopMain()) }
