/** The services of `src/lib/gen` for grpc-js, which tests use as the other end. */
import {
  type ChannelCredentials,
  type Client,
  type ClientOptions,
  type Metadata,
  makeGenericClientConstructor,
  type ServiceDefinition,
  type ServiceError,
} from "@grpc/grpc-js";

interface Message<T> {
  encode(message: T): { finish(): Uint8Array };
  decode(bytes: Uint8Array): T;
}

interface Generated {
  readonly fullName: string;
  readonly methods: Readonly<Record<string, { readonly name: string }>>;
}

export type Method<Request, Response> = (
  request: Request,
  metadata: Metadata,
  options: { readonly deadline: number },
  done: (error: ServiceError | null, response: Response) => void,
) => unknown;

/** A client of grpc-js with the methods of a service. */
export type ClientOf<Service extends Generated> = Client & {
  readonly [Name in keyof Service["methods"]]: Service["methods"][Name] extends {
    readonly requestType: Message<infer Request>;
    readonly responseType: Message<infer Response>;
  }
    ? Method<Request, Response>
    : never;
};

export function grpcJsService({ fullName, methods }: Generated): ServiceDefinition {
  return Object.fromEntries(
    Object.entries(methods).map(([key, method]) => {
      const { name, requestType, responseType } = method as {
        readonly name: string;
        readonly requestType: Message<unknown>;
        readonly responseType: Message<unknown>;
      };
      const bytesOf = (type: Message<unknown>) => (message: unknown) =>
        Buffer.from(type.encode(message).finish());
      return [
        key,
        {
          path: `/${fullName}/${name}`,
          requestStream: false,
          responseStream: false,
          requestSerialize: bytesOf(requestType),
          requestDeserialize: (bytes: Buffer) => requestType.decode(bytes),
          responseSerialize: bytesOf(responseType),
          responseDeserialize: (bytes: Buffer) => responseType.decode(bytes),
        },
      ];
    }),
  );
}

export function grpcJsClient<Service extends Generated>(
  service: Service,
  address: string,
  credentials: ChannelCredentials,
  options: ClientOptions,
): ClientOf<Service> {
  const Constructor = makeGenericClientConstructor(grpcJsService(service), service.fullName);
  return new Constructor(address, credentials, options) as unknown as ClientOf<Service>;
}
