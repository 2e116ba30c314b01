# SPDX-License-Identifier: Apache-2.0
"""Control groups that limit the memory or the CPU time of a node. They need root."""
import os

from .daemon import Skip


def write(path, value):
    with open(path, "w", encoding="ascii") as file:
        file.write(str(value))


def make_group(context, name, limits_v1, limits_v2):
    """Returns the path of a new group. The limits are {file: value}, all of one controller. With cgroup v1, the group
    is below that of this process. With v2 it is beside it, because a group with processes has no limited children."""
    with open("/proc/self/cgroup", encoding="ascii") as file:
        lines = [line.strip().split(":", 2) for line in file]
    groups = {controller: path for _, controllers, path in lines for controller in controllers.split(",")}
    controller = next(iter(limits_v1)).partition(".")[0]
    if controller in groups:
        parent, limits = f"/sys/fs/cgroup/{controller}{groups[controller]}", limits_v1
    else:
        parent, limits = "/sys/fs/cgroup" + os.path.dirname(groups.get("", "/")), limits_v2
    path = f"{parent}/lethe-test-{os.getpid()}-{name}"
    try:
        os.mkdir(path)
        context.undo.append(lambda: os.rmdir(path))
        for file, value in limits.items():
            write(f"{path}/{file}", value)
    except OSError as fault:
        raise Skip(f"cannot make a control group, which needs root: {fault}") from None
    return path


def limit_memory(context, name, limit_bytes):
    """Returns the path of a group without swap."""
    limits_v1 = {"memory.limit_in_bytes": limit_bytes, "memory.swappiness": 0}
    return make_group(context, name, limits_v1, {"memory.max": limit_bytes, "memory.swap.max": 0})


def limit_cpu(context, node, cores):
    """Gives a running node a CPU quota, with the kernel's default period of 100 ms."""
    quota_us = round(cores * 100000)
    path = make_group(context, node.id, {"cpu.cfs_quota_us": quota_us}, {"cpu.max": quota_us})
    write(path + "/cgroup.procs", node.process.pid)
