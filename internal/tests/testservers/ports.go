package testservers

import (
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
)

// reservedPorts has a UDP socket for each port. Without a reference, the garbage collector would close it.
var reservedPorts sync.Map

// ReservePort returns a TCP port for a server. No other test gets it while this process runs, even while the server starts or is down.
//
// The port is below those that the system gives to connections and to listeners on port 0. The UDP port with the same number is a lock, which
// keeps other processes with tests from choosing it.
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
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: loopback, Port: port}) // another program may use it
	if err != nil {
		return err
	}
	return listener.Close()
}
