"""Writes a record with every field type of the Python client, and reports what that client reads. See peer.ts."""
import base64
import enum
import io
import json
import sys

import fastavro
import pulsar
from pulsar.schema import (Array, AvroSchema, Boolean, Bytes, Double, Float, Integer, JsonSchema, Long, Map, Null,
                           Record, String)


class Color(enum.Enum):
    red = 1
    green = 2


class Address(Record):
    _avro_namespace = "shop.geo"
    city = String(required=True)
    zip = Integer()


class Customer(Record):
    note = String(required=True)
    nothing = Null(required=True)
    active = Boolean()
    age = Integer(required=True)
    id = Long()
    ratio = Float()
    score = Double(default=1.5, required=True, required_default=True)
    token = Bytes()
    missing = String()
    color = Color
    home = Address()
    others = Array(Address())
    tags = Array(String())
    counts = Map(Long())
    places = Map(Address())


SCHEMAS = {"avro": AvroSchema, "json": JsonSchema}


def plain(value, sample):
    if isinstance(value, Record):
        return {name: getattr(value, name) for name in value._fields}
    if isinstance(value, enum.Enum):
        return value.value if sample == "json" else value.name
    return value.decode() if sample == "json" else base64.b64encode(value).decode()


def run(client, command, topic=None, sample=None, writer=None, reader=None, bytes=None):
    if command == "resolve":
        value = fastavro.schemaless_reader(io.BytesIO(base64.b64decode(bytes)), json.loads(writer), json.loads(reader))
        text = json.dumps(value, default=lambda part: plain(part, "avro"))
        # JSON has no NaN, which Java writes as a string.
        return json.dumps(json.loads(text, parse_constant=str))
    schema = SCHEMAS[sample](Customer)
    if command == "write":
        home = Address(city="K\u00f6ln", zip=50667)
        producer = client.create_producer(topic, schema=schema)
        producer.send(Customer(
            note="bad1", active=False, age=-1, id=9007199254740993, ratio=0.25, token=b"hello", color=Color.green,
            home=home, others=[Address(city="Oslo")], tags=["a", ""], counts={"__proto__": 1}, places={"work": home}))
        return producer.close()
    messages = client.create_reader(topic, pulsar.MessageId.earliest, schema=schema)
    message = messages.read_next(60_000)
    while messages.has_message_available():
        message = messages.read_next(60_000)
    messages.close()
    return json.dumps(message.value(), default=lambda part: plain(part, sample))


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
