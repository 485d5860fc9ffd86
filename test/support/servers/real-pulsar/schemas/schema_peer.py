"""Writes and reads a sample record with the Python client. Speaks the JSON lines of peer.ts."""
import json
import sys

import pulsar
from pulsar.schema import AvroSchema, JsonSchema, Long, Record, String


class User(Record):
    id = Long(required=True)
    name = String()
    fax = String(default=None, required_default=True)


def run(client, command, topic, sample):
    schema = {"avro": AvroSchema, "json": JsonSchema}[sample](User)
    user = User(id=9007199254740993, name="Ann", fax="555")
    if command == "read":
        consumer = client.subscribe(topic, "read", schema=schema, initial_position=pulsar.InitialPosition.Earliest)
        user = consumer.receive(60_000).value()
        consumer.close()
    else:
        producer = client.create_producer(topic, schema=schema)
        if command == "write":
            producer.send(user)
        producer.close()
    return f"{user.id} {user.name} {user.fax}"


def main():
    client = pulsar.Client(sys.argv[1], logger=pulsar.ConsoleLogger(pulsar.LoggerLevel.Error))
    for line in sys.stdin:
        request = json.loads(line)
        answer = {"id": request.pop("id")}
        try:
            answer["ok"] = run(client, **request)
        except Exception as error:
            answer["error"] = {"kind": type(error).__name__, "message": str(error)}
        print(json.dumps(answer))
    client.close()


main()
