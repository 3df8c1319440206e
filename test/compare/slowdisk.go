package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// slowDisk is a file system whose device delays each read:
//
//	ext4 -> loop device with direct I/O -> FUSE file -> "compare disk" -> image on the machine's disk
//
// The delay lies below the page cache, so it blocks read calls and page faults of any program, and
// spares cache hits. Each layer holds the only reference to the next, so unmounting ext4 releases all.
type slowDisk struct {
	dir    string // the mount point
	queue  string // the device's settings in /sys
	pid    int    // of the server
	delays io.Writer
	echoes *bufio.Reader
	cleanups
}

// openSlowDisk mounts an empty disk without a delay at dir. The caller closes it.
func openSlowDisk(ctx context.Context, dir string, bytes int64) (_ *slowDisk, err error) {
	d := &slowDisk{dir: dir}
	defer d.closeOnError(&err)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	image, err := os.OpenFile(dir+".img", os.O_CREATE|os.O_TRUNC|os.O_RDWR|unix.O_DSYNC, 0o600)
	if err != nil {
		return nil, err
	}
	defer image.Close()
	defer os.Remove(image.Name()) // the server keeps it open
	// The sparse image reads as zeros, so neither mkfs nor the kernel has to initialize it.
	if _, err := harness.Output(exec.CommandContext(ctx, "mkfs.ext4", "-q", "-F", "-b", "4096", "-m", "0", "-N", "65536",
		"-E", "lazy_itable_init=1,lazy_journal_init=1", image.Name(), fmt.Sprint(bytes/4096))); err != nil {
		return nil, err
	}
	loop, err := loopControl(unix.LOOP_CTL_ADD, -1) // a new device, because queue settings outlast a detach
	if err != nil {
		return nil, err
	}
	file, err := d.serve(image, loop)
	if err != nil {
		return nil, err
	}
	defer unix.Close(file)
	return d, d.mount(file, loop)
}

// serve starts the server of the image, and returns a descriptor of the served file. It takes over the loop device.
func (d *slowDisk) serve(image *os.File, loop int) (file int, err error) {
	cmd := exec.Command("/proc/self/exe", "disk", d.dir, fmt.Sprint(loop))
	defer func() {
		if cmd.Process == nil {
			err = errors.Join(err, removeLoop(loop))
		}
	}()
	fd, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return 0, fmt.Errorf("open /dev/fuse: %w", err)
	}
	device := os.NewFile(uintptr(fd), "/dev/fuse")
	defer device.Close()
	options := fmt.Sprintf("fd=%d,rootmode=%o,user_id=0,group_id=0,allow_other", fd, unix.S_IFREG)
	if err := unix.Mount("compare", image.Name(), "fuse", unix.MS_NOSUID|unix.MS_NODEV, options); err != nil {
		return 0, fmt.Errorf("mount FUSE: %w", err)
	}
	defer unix.Unmount(image.Name(), unix.MNT_DETACH)
	cmd.ExtraFiles, cmd.Stderr = []*os.File{device, image}, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // unmounting after an interrupt needs the server
	delays, inErr := cmd.StdinPipe()
	echoes, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr); err != nil {
		return 0, err
	}
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	d.onClose(cmd.Wait)
	d.pid = cmd.Process.Pid
	d.delays = delays
	d.echoes = bufio.NewReader(echoes)
	device.Close() // if the server fails, requests now fail instead of waiting
	return unix.Open(image.Name(), unix.O_RDWR|unix.O_DIRECT|unix.O_CLOEXEC, 0)
}

func (d *slowDisk) mount(file, loop int) error {
	device, err := os.OpenFile(fmt.Sprint("/dev/loop", loop), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer device.Close()
	config := &unix.LoopConfig{Fd: uint32(file), Size: 512, Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR | unix.LO_FLAGS_DIRECT_IO}}
	if err := unix.IoctlLoopConfigure(int(device.Fd()), config); err != nil {
		return fmt.Errorf("attach %s: %w", device.Name(), err)
	}
	if info, err := unix.IoctlLoopGetStatus64(int(device.Fd())); err != nil || info.Flags&unix.LO_FLAGS_DIRECT_IO == 0 {
		return errors.Join(err, fmt.Errorf("%s refuses direct I/O, and would serve one read at a time", device.Name()))
	}
	d.queue = fmt.Sprintf("/sys/block/loop%d/queue", loop)
	// The image is opened with O_DSYNC, so no flush is needed. A loop device holds back all reads during one.
	for name, value := range map[string]string{"write_cache": "write through", "read_ahead_kb": "128", "scheduler": "none"} {
		if err := setKernelValue(d.queue, name, value); err != nil {
			return err
		}
	}
	if err := unix.Mount(device.Name(), d.dir, "ext4", unix.MS_NOATIME, "noinit_itable"); err != nil {
		return fmt.Errorf("mount %s: %w", device.Name(), err)
	}
	d.onClose(func() error { return unix.Unmount(d.dir, unix.MNT_DETACH) })
	return nil
}

// setDelay returns once the delay applies to new reads.
func (d *slowDisk) setDelay(delay time.Duration) error {
	_, err := fmt.Fprintln(d.delays, int64(delay))
	if err == nil {
		_, err = d.echoes.ReadString('\n')
	}
	if err != nil {
		return fmt.Errorf("set the delay of %s: %w", d.dir, err)
	}
	return nil
}

// reads is the kernel's count of the device's completed reads.
func (d *slowDisk) reads() (n int64, err error) {
	stat, err := os.ReadFile(filepath.Join(filepath.Dir(d.queue), "stat"))
	if err == nil {
		_, err = fmt.Sscan(string(stat), &n)
	}
	return n, err
}

func loopControl(request uintptr, loop int) (int, error) {
	control, err := os.Open("/dev/loop-control")
	if err != nil {
		return 0, fmt.Errorf("a slow disk needs root and loop devices: %w", err)
	}
	defer control.Close()
	n, _, errno := unix.Syscall(unix.SYS_IOCTL, control.Fd(), request, uintptr(loop))
	if errno != 0 {
		return 0, fmt.Errorf("add or remove a loop device: %w", errno)
	}
	return int(n), nil
}

// removeLoop waits for udev, which opens a device briefly after each change.
func removeLoop(loop int) error {
	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	return harness.Poll(ctx, 20*time.Millisecond, func() error {
		_, err := loopControl(unix.LOOP_CTL_REMOVE, loop)
		return err
	})
}

// runDisk is the server process of a slowDisk. It echoes each delay that it reads from stdin.
func runDisk(args []string, stdin io.Reader, stdout io.Writer) error {
	const device, image = 3, 4 // inherited descriptors
	if name, _ := os.Readlink(filepath.Join("/proc/self/fd", fmt.Sprint(device))); len(args) != 2 || name != "/dev/fuse" {
		return fmt.Errorf("%w: only compare run starts compare disk", errUsage)
	}
	loop, err := strconv.Atoi(args[1])
	if err != nil {
		return err
	}
	file := &slowFile{device: device, image: image}
	go func() {
		for {
			var delay int64
			if _, err := fmt.Fscanln(stdin, &delay); err != nil {
				_ = unix.Unmount(args[0], unix.MNT_DETACH) // the parent was killed, perhaps before it mounted
				return
			}
			file.delay.Store(delay)
			fmt.Fprintln(stdout, delay)
		}
	}()
	if err := file.serve(); err != nil {
		return err
	}
	return removeLoop(loop)
}
