# events.py
import functools, json, os
import pulsar

NAMESPACE = os.environ.get("PULSEWORK_NAMESPACE", "public/default")
ORDER_EVENTS = f"persistent://{NAMESPACE}/pulsework-workflow-order"
client = pulsar.Client(os.environ["PULSAR_URL"])

@functools.cache
def producer(topic):
    return client.create_producer(topic, batching_enabled=False)

def send(topic, workflow_id, kind, **fields):
    event = {"v": 1, "id": workflow_id, "kind": kind, **fields}
    producer(topic).send(json.dumps(event).encode(), partition_key=workflow_id)

def start(order_id, order):
    send(ORDER_EVENTS, order_id, "start", input=order)

def signal(order_id, name, payload, event_id):
    send(ORDER_EVENTS, order_id, "signal", name=name, payload=payload, eventId=event_id)
