//go:build release

package manual_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/test/internal/script"
)

// onMachines are the pages of the path that build on each other. They run in one sandbox, in this order.
var onMachines = productionPath[2:7]

// machineSSH stands in for "ssh root@HOST systemctl VERB UNIT". A machine is a loopback address, and the
// directory machines/HOST is its root. The argument is the sed script that moves the default ports.
const machineSSH = `#!/bin/bash
set -e
host=${1#root@} && shift
root=$HOME/machines/$host
configure() { sed -E "s#/(etc|var/lib)/pegasus#$root&#g; %s" $root/etc/pegasus/node.yaml >$root/node.yaml; }
start() { pegasus "$@" >>$HOME/$host.log 2>&1 & echo $! >$root/pid; }
mkdir -p $root/var/lib
case $* in
"systemctl enable --now pegasus" | "systemctl start pegasus") configure; start server --config $root/node.yaml ;;
"systemctl enable --now pegasus-witness")
	start witness --data-dir $root/var/lib/pegasus-witness --listen $host:34711 --advertise $host:34711 ;;
"systemctl reload pegasus") configure; kill -HUP $(<$root/pid) ;;
"systemctl kill pegasus") kill -KILL $(<$root/pid) ;;
*) exit 2 ;;
esac
`

// machineRsync copies a file, or the content of a directory, to or from such a machine.
const machineRsync = `#!/bin/bash
set -e
path() { sed -E "s#^root@([^:]*):#$HOME/machines/\1#" <<<$1; }
from=$(path ${@: -2:1}) to=$(path ${@: -1})
if [[ $from == */ ]]; then mkdir -p $to && cp -a $from. $to; else cp -a $from $to; fi
`

// TestPath deploys two secured clusters of three nodes, and does all else that the pages say, as a reader would.
// The pages show statuses without a finding, which an overloaded machine would not give.
//
//suite:alone
func TestPath(t *testing.T) {
	s := newSandbox(t, binaryToTest(t))
	s.replace["--partitions 16"] = "--partitions 4" // all six nodes share this machine
	delete(s.replace, "/etc/pegasus")
	for site := 1; site <= 3; site++ {
		s.replace[fmt.Sprintf("10.%d.0.", site)] = fmt.Sprintf("127.0.%d.", site)
	}
	s.replace[`10\.1\.0\.`] = `127\.0\.1\.`
	gatewayOnFreePorts(s)
	var ports []string
	for _, port := range []string{"34601", "34701", "34801"} {
		ports = append(ports, fmt.Sprintf("s/:%s[0]1/:%s/g", port[:3], port)) // write moves only the second number
	}
	s.write("bin/ssh", fmt.Sprintf(machineSSH, strings.Join(ports, "; ")))
	s.write("bin/rsync", machineRsync)
	s.sh("PEGASUS_CLIENT_META=") // the pages use contexts
	for _, page := range onMachines {
		steps, _, err := script.Parse(read(t, page))
		if err == nil {
			err = s.runPage(steps)
		}
		if err != nil {
			t.Fatalf("%s: %v", page, err)
		}
	}
}

func onHosts(verb string, hosts ...string) action {
	return func(s *sandbox) {
		for _, host := range hosts {
			s.sh("ssh root@" + host + " systemctl " + verb + " pegasus")
		}
	}
}
