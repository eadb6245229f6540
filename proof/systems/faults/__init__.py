"""Fault injection, as seen by Java's client, librdkafka and franz-go.

Each program in `clients` reads commands from standard input, and answers each with a line `= ok TEXT` or
`= error TEXT`. Its first argument names the brokers.

    produce idempotent|plain|impatient TOPIC VALUE    only the first is idempotent, and the last waits a second
    join classic|consumer TOPIC                       a new consumer, in the group of the topic's name
    poll                                              waits for a record, and answers with its value
    commit
    begin TOPIC VALUE                                 a transaction with a record, and the topic's name as its id
    end                                               commits it
"""
