"""Usage: generated_admin.py DESCRIPTION EAST WEST NORTH FOLDER

Each cluster has one node. The table `linked` has a link from east to west, and the feed `changes`.
North is paired with the cluster of id 4. Operations that need further nodes, or a loss, are expected to be refused.
"""

import sys
from datetime import UTC, datetime

from generated_calls import Operations, wait_until

operations = Operations(sys.argv[1])
east, west, north = (operations.at(url) for url in sys.argv[2:5])
folder = sys.argv[5]
because = {"by": "test", "why": "to call it"}
seen = {**because, "seen": datetime.now(UTC).isoformat()}


def run_job(kind, spec):
    job = east("post_jobs", body={"kind": kind, "spec": spec}).parsed
    wait_until(f"the {kind} ends", lambda: east("get_jobs_job", job.id).parsed.phase != "running")
    assert east("get_jobs_job", job.id).parsed.phase == "done"
    return job


def read_lists(call):
    """Reads all that needs no argument, so that the types meet both empty and filled lists."""
    names = """clock cluster cluster_balance cluster_health cluster_overview cluster_protection cluster_site_settings
        cluster_traffic cluster_upgrade events feeds jobs links nodes pair partitions remotes schedules
        security_identity security_policy security_whoami streams tables unsafe_lost_ranges unsafe_recover"""
    for name in names.split():
        call(f"get_{name}")


def tables():
    for name in ("users", "fresh"):
        assert east("post_tables", body={"name": name, "partitions": 2, "replicas": 1}).parsed.name == name
    wait_until("all partitions serve", lambda: not east("get_partitions", down=True).parsed.partitions)
    east("post_tables", body={"name": "users", "partitions": 2}, status=409)
    east("post_tables_table_envs", "fresh", body={"set": {"default_ttl": "3600"}})
    east("put_tables_table_replicas", "fresh", body={"replicas": 1})
    east("put_tables_table_name", "fresh", body={"name": "newer"})
    east("put_tables_table_swap", "users", body={"by": "newer"})
    users = east("get_tables_table", "users").parsed
    assert users.envs["default_ttl"] == "3600"
    east("delete_tables_table", "users", hold_seconds=600)
    assert east("post_tables_recall", body={"id": users.id}).parsed.name == "users"
    wait_until("all partitions serve", lambda: not east("get_partitions", down=True).parsed.partitions)
    east("get_tables_table_split", "users", partitions=4)
    east("post_partitions_partition_operator", f"{users.id}.0", body={"lead": 1})
    east("put_tables_table_streams", "users", body={"name": "probe"})
    east("delete_tables_table_streams", "users", name="probe")
    east("post_partitions_partition_discard_aside", f"{users.id}.0", body={"members": [1]})
    east("post_unsafe_recover", body={"partitions": [{"partition": f"{users.id}.0", "member": 1}]}, status=409)


def backups():
    spec = {"tables": ["users"], "to": folder}
    job = run_job("backup", spec)
    east("post_jobs_job_cancel", job.id, body={"reason": "too late"}, status=409)
    east("post_restores_plan", body={"from": folder, "source": "users", "table": "copy"})
    east("put_schedules_schedule", "nightly", body={"cron": "0 3 * * *", "kind": "backup", "spec": spec})
    east("put_schedules_schedule_paused", "nightly", body={"reason": "holidays"})
    east("get_tables_table_timeline", "users")
    east("get_timeline", table="users")
    read_lists(east)
    east("delete_schedules_schedule", "nightly")


def cluster():
    east("put_cluster_level", body={"level": "lively"})
    east("post_cluster_balance")
    east("put_knobs_name", "meta.live_percentage", body={"value": "40"})
    assert east("get_cluster").parsed.knobs["meta.live_percentage"] == "40"
    version = east("get_cluster_upgrade").parsed.cluster_version
    east("post_cluster_upgrade_finalize", body={"cluster_version": version})
    east("post_cluster_accept_clock", body=seen)
    east("post_security_policy", body={"grant": [{"principal": "shop", "role": "read", "table": "users"}]})
    assert east("get_security_policy").parsed.grants[0].principal == "shop"
    east("put_nodes_node_draining", 1, body={"draining": False})
    east("delete_nodes_node", 1, status=409)
    east("put_cluster_members_node", 1, dry_run=True)
    east("delete_cluster_members_node", 1, status=409)
    east("get_unsafe_rebuild_meta")
    east("post_unsafe_rebuild_meta", body={"tables": []}, status=409)


def feeds():
    east("post_feeds_feed_pause", "changes", body=because)
    east("get_feeds_feed", "changes")
    east("post_feeds_feed_resume", "changes")
    east("post_feeds_feed_resync", "changes", body=because)
    east("delete_feeds_feed", "changes")


def links():
    north("get_catalog_id", 4)
    read_lists(north)
    east("get_given_up_id", 2)
    for call in (east, west):
        call("post_links_link_pause", "linked", body=because)
        call("get_links_link", "linked")
        call("post_links_link_resume", "linked")
    west("post_links_link_seed", "linked", body=because)
    west("post_links_link_accept_clock", "linked", body=seen)
    west("post_links_link_resolve", "linked", body={**because, "resolution": "keep"})
    history = {"incarnation": "other", "partitions": [{"index": 1, "timestamp": 1}] * 2}
    west("post_links_link_bind", "linked", body={"seed": 1, "history": history}, status=409)  # an earlier resync
    east("post_links_link_renew", "linked", body={"generation": 1})
    east("post_links_link_turn", "linked", body={**because, "turn": "leaving", "if": [""]})
    west("post_fences", body={**because, "links": [{"name": "linked"}]})
    west("post_links_link_given_up", "linked", body={**because, "given_up": True})
    east("post_links_link_yield", "linked", body={**because, "number": 1}, status=409)
    read_lists(west)
    east("put_links", body={"dry_run": True, "remove": ["linked"]})
    east("delete_links_link", "linked")
    east("delete_tables_table_linked", "linked")
    east("delete_remotes_remote", "west")
    read_lists(east)


for step in (tables, backups, cluster, feeds, links):
    step()
operations.finish()
