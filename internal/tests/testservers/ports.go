package testservers

import (
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
)

// reservedPorts keeps each port's UDP socket reachable, because the garbage collector would otherwise close it.
var reservedPorts sync.Map

// ReservePort returns a TCP port for a server. No other test gets that port while this process runs, even while the
// server is starting or down.
//
// The port is below the system's ephemeral range. Binding the UDP port with the same number serves as a lock against
// other test processes.
func ReservePort() (port int, err error) {
	const (
		lowest = 12_000
		count  = 18_000
		tries  = 100
	)
	for range tries {
		port = lowest + rand.N(count)
		err = lockPort(port)
		if err == nil {
			return port, nil
		}
	}
	return 0, fmt.Errorf("cannot find a free port: %w", err)
}

func lockPort(port int) error {
	loopback := net.IPv4(127, 0, 0, 1)
	lock, err := net.ListenUDP("udp", &net.UDPAddr{IP: loopback, Port: port})
	if err != nil {
		return err
	}
	reservedPorts.Store(port, lock)
	// Check that no unrelated program is using the port.
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: loopback, Port: port})
	if err != nil {
		return err
	}
	return listener.Close()
}
