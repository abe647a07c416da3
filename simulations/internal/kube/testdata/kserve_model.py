"""KServe's model server with a generative model that repeats the last message."""

from collections.abc import AsyncGenerator

from kserve import ModelServer
from kserve.protocol.rest.openai import OpenAIGenerativeModel
from kserve.protocol.rest.openai.types import (
    ChatCompletion,
    ChatCompletionChunk,
    ChatCompletionRequest,
    Completion,
    CompletionRequest,
)

USAGE = {"prompt_tokens": 1, "completion_tokens": 1, "total_tokens": 2}


class Parrot(OpenAIGenerativeModel):
    async def create_completion(
        self, request: CompletionRequest, raw_request: object = None, context: object = None
    ) -> Completion:
        return Completion(
            model=self.name, choices=[{"index": 0, "text": request.prompt, "finish_reason": "stop"}], usage=USAGE
        )

    async def create_chat_completion(
        self, request: ChatCompletionRequest, raw_request: object = None, context: object = None
    ) -> ChatCompletion | AsyncGenerator[str, None]:
        message = {"role": "assistant", "content": request.messages[-1]["content"]}
        if request.stream:
            return self.stream(message)
        return ChatCompletion(
            model=self.name, choices=[{"index": 0, "message": message, "finish_reason": "stop"}], usage=USAGE
        )

    async def stream(self, message: dict[str, str]) -> AsyncGenerator[str, None]:
        chunk = ChatCompletionChunk(model=self.name, choices=[{"index": 0, "delta": message, "finish_reason": "stop"}])
        yield f"data: {chunk.model_dump_json()}\n\n"
        yield "data: [DONE]\n\n"


if __name__ == "__main__":
    model = Parrot("parrot")
    model.ready = True
    ModelServer().start([model])
