// A long line below TCP, for kernels without netem. It needs root, and a network namespace of its own.
//
//	tunnel NEAR FAR MICROSECONDS
//
// It makes a TUN device with the address NEAR. A packet to FAR comes back after the delay, with its source
// and destination swapped. So a connection to a port of FAR reaches that port of NEAR, and is delayed both ways.
// Swapping changes no checksum. The program prints a line once the device is up.
package main

import (
	"encoding/binary"
	"fmt"
	"log"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"syscall"
	"time"
	"unsafe"
)

const (
	device = "line"
	// Jumbo frames, as between the machines of a cloud.
	mtu = 9000
	// The line holds this many packets, so that it loses none. Linux refuses a queue of more than 32,767.
	packetsMax = 1 << 14
)

type packet struct {
	bytes []byte
	due   time.Time
}

func check(what string, err error) {
	if err != nil {
		log.Fatalf("%s: %v", what, err)
	}
}

func open() int {
	file, err := syscall.Open("/dev/net/tun", syscall.O_RDWR|syscall.O_CLOEXEC, 0)
	check("/dev/net/tun", err)

	// A struct ifreq: the name, and then the flags.
	var request [40]byte
	copy(request[:], device)
	binary.NativeEndian.PutUint16(request[syscall.IFNAMSIZ:], syscall.IFF_TUN|syscall.IFF_NO_PI)
	_, _, errno := syscall.Syscall(syscall.SYS_IOCTL, uintptr(file), syscall.TUNSETIFF, uintptr(unsafe.Pointer(&request)))
	if errno != 0 {
		log.Fatalf("cannot make a TUN device: %v", errno)
	}
	return file
}

func ip(arguments ...string) {
	command := exec.Command("ip", arguments...)
	command.Stderr = os.Stderr
	check("ip", command.Run())
}

func deliver(file int, line <-chan packet) {
	for next := range line {
		// Go's own timers are up to a millisecond late. A signal ends this sleep early.
		for left := time.Until(next.due); left > 0; left = time.Until(next.due) {
			pause := syscall.NsecToTimespec(left.Nanoseconds())
			_ = syscall.Nanosleep(&pause, nil)
		}
		_, err := syscall.Write(file, next.bytes)
		check("a packet's delivery", err)
	}
}

func main() {
	microseconds, err := strconv.Atoi(os.Args[3])
	check("the delay", err)
	delay := time.Duration(microseconds) * time.Microsecond

	file := open()
	ip("address", "add", os.Args[1], "peer", os.Args[2], "dev", device)
	ip("link", "set", "dev", device, "mtu", strconv.Itoa(mtu), "txqueuelen", strconv.Itoa(packetsMax), "up")
	fmt.Println("ready")

	line := make(chan packet, packetsMax)
	go deliver(file, line)
	for buffer := make([]byte, mtu); ; {
		size, err := syscall.Read(file, buffer)
		if err == syscall.EINTR {
			continue
		}
		check("a packet", err)
		if isIPv4 := size >= 20 && buffer[0]>>4 == 4; !isIPv4 {
			continue
		}

		bytes := slices.Clone(buffer[:size])
		copy(bytes[12:16], buffer[16:20])
		copy(bytes[16:20], buffer[12:16])
		line <- packet{bytes, time.Now().Add(delay)}
	}
}
