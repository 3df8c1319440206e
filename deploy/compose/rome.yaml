# What the nodes of rome share. compose.yaml adds node.id and advertise.*.
cluster: {name: rome, id: 2}
node: {data_dir: /var/lib/pegasus/node}
listen: {meta: "0.0.0.0:34601", peer: "0.0.0.0:34701", data: "0.0.0.0:34801"}
meta:
  members:
    - {id: 1, client: "rome1:34601", peer: "rome1:34701"}
    - {id: 2, client: "rome2:34601", peer: "rome2:34701"}
    - {id: 3, client: "rome3:34601", peer: "rome3:34701"}
storage:
  memory_bytes: 512MiB # six nodes share the machine
