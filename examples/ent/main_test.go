package main

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/rheo-go/rheo/examples/internal/demotest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestEnt(t *testing.T) { demotest.TestShop(t, run) }
