"""Small programs, one per client library, that perform the operations that the matrix scenarios request.

Each is started with the bootstrap servers, and its TLS and SASL settings as JSON.

It speaks JSON lines on its standard input and output:

    first line         {"ready": "2.16.1"}                                    the client's version
    request            {"id": 7, "op": "produce", "topic": "t", ...}          many at a time; it ends with its input
    responses          {"id": 7, "result": [[0, 12]]}
                       {"id": 7, "error": {"code": 10, "text": "..."}}        Kafka's number, or null
                       {"id": 7, "unsupported": "no static members"}          the client library lacks the feature
    member events      {"member": "a", "event": "assigned", "partitions": [["t", 0]]}         its full assignment
                       {"member": "a", "event": "records", "records": [{...}]}

Bytes are base64. A record is {"partition", "offset", "timestamp", "key", "value",
"headers": [[name, bytes]]}; key and value may be null.

    op                   arguments                                                      result
    produce              topic records acks compression record_bytes_max                [[partition, offset]], -1 unknown
    flow                 topic partitions count pause_ms                                [[partition, offset]]
    send                 topic bootstrap values                                         [value] that were acknowledged
    read                 topic partition steps=[[offset | "beginning" | "end", count]]  records of each step, by seeking
    offset               topic partition at="earliest" | "latest" | timestamp           offset, null if there is none
    join                 member group topics protocol assignor instance session_ms      null, and events from then on
    tail                 member topic bootstrap committed                               null, and events from then on
    commit               member metadata                                                null
    seek                 member topic partition offset                                  null
    leave                member                                                         null
    share_join           member group topic mode="implicit" | "explicit" limit          null
    share_poll           member                                                         [[value, delivery count]]
    share_acknowledge    member verdicts=["accept" | "release" | "reject" | "renew"]    [error code], of the commit
    share_leave          member                                                         null
    transactor           transactor transactional_id                                    null; fences the previous producer
    transact             transactor topic records offset end="commit" | "abort" | null  null
    read_committed       topic partition count                                          [value], of the first `count` records
    topics                                                                              {name: partitions}
    create_topic         name partitions replicas configs                               null
    delete_topic         name                                                           null
    grow_topic           name partitions                                                null
    configs              type=topic | broker | group name                               {name: value}
    set_config           type name key value                                            null
    cluster                                                                             [id, {broker: address}, controller]
    delete_records       topic partition before                                         low watermark
    groups                                                                              [group]
    group                group                                                          [state, members]
    group_offsets        group                                                          [[topic, partition, offset, metadata]]
    set_group_offset     group topic partition offset                                   null
    forget_group_offset  group topic partition                                          null
    delete_group         group                                                          null
    reassign             topic partition replicas                                       null
    replicas             topic partition                                                [[replicas], [in sync], leader]
    elect_leader         topic partition                                                null

`tail` reads from the beginning through another address, with the library's defaults but for the isolation level. The member's
name is its client id, and each error is an event. The Go program has only `send`, `tail` and `leave`; it reads one partition,
or as many as `partitions` says. With that argument, Java reads them without a group.
The `produce` and `tail` of Java and confluent-kafka, and the latter's `flow`, also take `settings`.
With `patient`, sarama only logs errors.
`send` is a new producer with the library's defaults, which sends these texts one after the other.
`flow` is one producer with acks=all whose values are "0", "1" and so on; `commit` commits what the member was given so far.
`transact` begins a transaction, unless an `end` of null has left one open; `offset` is null, or [group, topic, partition, offset]
to be committed with it.
"""
