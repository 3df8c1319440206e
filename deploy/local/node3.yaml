# Node 3 of a three node cluster on one machine: make cluster-up. Paths are relative to the root of the repository.
# Every key is described in docs/reference/config.md, or by: pegasus config explain KEY
cluster:
  name: local
  id: 1
node:
  id: 3
  roles: [meta, data]
  data_dir: .run/node3
  labels: [rack=r3]
listen:
  meta: 127.0.0.1:34603
  data: 127.0.0.1:34803
  peer: 127.0.0.1:34703
meta:
  members:
    - {id: 1, client: "127.0.0.1:34601", peer: "127.0.0.1:34701"}
    - {id: 2, client: "127.0.0.1:34602", peer: "127.0.0.1:34702"}
    - {id: 3, client: "127.0.0.1:34603", peer: "127.0.0.1:34703"}
  # A production cluster waits longer, so that a restart moves no data.
  repair_delay: 30s
limits:
  connections: 4000 # three nodes share the limits of one machine
storage:
  memory_bytes: 2GiB # and its memory
