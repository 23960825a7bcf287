"""Checks what the observers, readers and producer id clients of a chaos run saw for invariant violations.

The judges process one event at a time, during the run or later from its file, and return the problem if there is one.
`checker/` checks acknowledged writes and consistent reads, from their whole history.
"""

PRODUCER_IDS_IN_BLOCK = 1_000


class Position:
    """How far an observer has come, as a broker knows it."""

    def __init__(self):
        self.offset = self.last_epoch = self.leader_epoch = self.last_time = 0
        self.high_watermark = -1


class Log:
    """Checks the metadata log: data seen at an offset never changes, and no observer has to truncate."""

    def __init__(self):
        self.positions = {}
        self.batches = {}  # first offset: what is there, and who saw it first
        self.end = 0

    def position(self, who):
        return self.positions.setdefault(who, Position())

    def fetched(self, event):
        """An answer to a Fetch: who, and what the answer had of: leader_epoch, diverging (epoch, end),
        snapshot (end, epoch), batches (first, end, epoch, time, checksum), high_watermark."""
        position, who = self.position(event["who"]), event["who"]
        position.leader_epoch = max(position.leader_epoch, event.get("leader_epoch", 0))
        if "diverging" in event:
            yield f"{who} at {position.offset} is told that its log diverges at {event['diverging'][1]}"
        if "snapshot" in event:
            end, epoch = event["snapshot"]
            if end < position.offset:
                yield f"{who} at {position.offset} is sent back to a snapshot of {end}"
            position.offset, position.last_epoch = end, epoch
        for batch in event.get("batches", []):
            yield from self.batch(who, position, *batch)
        if "high_watermark" in event:
            yield from self.high_watermark(who, position, event["high_watermark"])

    def batch(self, who, position, first, end, epoch, time, checksum):
        if first != position.offset:
            yield f"{who} at {position.offset} gets a batch at {first}"
        if epoch < position.last_epoch:
            yield f"{who} sees the epoch go back at offset {first}, from {position.last_epoch} to {epoch}"
        if time < position.last_time:
            yield f"{who} sees the log's time go back at offset {first}, from {position.last_time} to {time}"
        told = (end, epoch, time, checksum)
        before, whose = self.batches.setdefault(first, (told, who))
        if before != told:
            yield f"at offset {first} {who} shows another batch than {whose} did"
        self.end = max(self.end, end)
        position.offset, position.last_epoch, position.last_time = end, epoch, time

    def high_watermark(self, who, position, told):
        if told < 0:
            return  # a new leader that does not know it yet
        seen = max(position.high_watermark, position.offset)
        if told < seen:
            yield f"{who} is told a high watermark of {told} after {seen}"
        position.high_watermark = max(position.high_watermark, told)


class ProducerIds:
    """No producer id is allocated twice, by any leader."""

    def __init__(self):
        self.blocks = {}

    def given(self, event):
        """Producer ids: start, count, and where they came from."""
        start, count, where = event["start"], event["count"], event["where"]
        taken = self.blocks.setdefault(start // PRODUCER_IDS_IN_BLOCK, [])
        for other, size, whose in taken:
            if start < other + size and other < start + count:
                yield f"producer id {max(start, other)} was given out by {whose} and by {where}"
        taken.append((start, count, where))

    def times(self):
        return sum(len(block) for block in self.blocks.values())


class PlainReads:
    """What a node shows of its own state: it never goes back while the node runs, and at one offset all nodes
    show the same."""

    NEVER_BACK = ("term", "offset", "time")

    def __init__(self):
        self.newest = {}
        self.topics = {}

    def shown(self, event):
        """A plain read: the node, which of its lives, and what of term, offset, time the answer had; and the
        topic, if it was asked about one that is there."""
        for what in self.NEVER_BACK:
            if what not in event:
                continue
            key = (event["node"], event["life"], what)
            before = self.newest.get(key, 0)
            if event[what] < before:
                yield f"{event['node']} shows {what} {event[what]} after {before}"
            self.newest[key] = max(before, event[what])
        if "topic" in event:
            key, value = (event["topic"], event["offset"]), (event["id"], event["count"])
            before, node = self.topics.setdefault(key, (value, event["node"]))
            if before != value:
                yield f"at offset {event['offset']} {event['node']} shows {event['topic']} as {value}, {node} as {before}"


class Judges:
    """All of them. An event names in "what" who is to judge it."""

    def __init__(self):
        self.log, self.producer_ids, self.plain_reads = Log(), ProducerIds(), PlainReads()
        self.problems = []
        self.judge = {
            "fetched": self.log.fetched,
            "given": self.producer_ids.given,
            "shown": self.plain_reads.shown,
        }

    def take(self, event):
        self.problems += self.judge[event["what"]](event)


def problems_of(events):
    """What is wrong with a whole run, read from its file."""
    judges = Judges()
    for event in events:
        judges.take(event)
    return judges.problems
