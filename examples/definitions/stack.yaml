# A small stack for `klamm dev --apply`. Its connector writes to the file that the variable NOTES_FILE names.
topics:
  orders: {partitions: 3}
  notes: {}
queues:
  mails: {}
schemas:
  subjects:
    orders-value:
      versions:
        - schema: |
            {"type": "record", "name": "Order", "fields": [
              {"name": "id", "type": "long"}, {"name": "item", "type": "string"}]}
records:
  orders:
    - {key: ann, value: {id: 1, item: tea}}
    - {key: ann, value: {id: 2, item: rope}, headers: {source: shop}}
  notes:
    - value: hello
connectors:
  notes-to-file:
    connector.class: FileStreamSink
    topics: notes
    file: ${env:NOTES_FILE}
    value.converter: org.apache.kafka.connect.storage.StringConverter
