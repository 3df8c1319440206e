# What the nodes of paris share. compose.yaml adds node.id and advertise.*.
cluster: {name: paris, id: 1}
node: {data_dir: /var/lib/pegasus/node}
listen: {meta: "0.0.0.0:34601", peer: "0.0.0.0:34701", data: "0.0.0.0:34801"}
meta:
  members:
    - {id: 1, client: "paris1:34601", peer: "paris1:34701"}
    - {id: 2, client: "paris2:34601", peer: "paris2:34701"}
    - {id: 3, client: "paris3:34601", peer: "paris3:34701"}
storage:
  memory_bytes: 512MiB # six nodes share the machine
