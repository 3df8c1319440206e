# Active-active duplication of the table users, over the single broker of compose.yaml.
clusters:
  - {name: paris, id: 1, meta: ["paris1:34601", "paris2:34601", "paris3:34601"]}
  - {name: rome, id: 2, meta: ["rome1:34601", "rome2:34601", "rome3:34601"]}
kafka:
  - {name: main, brokers: ["kafka:9092"]}
links:
  - name: users
    table: users
    from: paris
    to: rome
    direction: both
    kafka: main
    replication_factor: 1
    min_in_sync: 1
