/** Paths and codecs of the methods that `src/lib/gen` defines. */

/** A service of the generated code. */
interface ServiceDefinition {
  readonly fullName: string;
  readonly methods: Readonly<Record<string, MethodDefinition<never, unknown>>>;
}

interface MethodDefinition<Request, Response> {
  readonly name: string;
  readonly requestType: { encode(message: Request): { finish(): Uint8Array } };
  readonly responseType: { decode(bytes: Uint8Array): Response };
}

export interface MethodCodec<Request, Response> {
  /** `/package.Service/Method` */
  readonly path: string;
  readonly encodeRequest: (request: Request) => Uint8Array;
  /** @throws Error if `bytes` are malformed. */
  readonly decodeResponse: (bytes: Uint8Array) => Response;
}

export type MethodCodecs<Service extends ServiceDefinition> = {
  readonly [Name in keyof Service["methods"]]: Service["methods"][Name] extends MethodDefinition<
    infer Request,
    infer Response
  >
    ? MethodCodec<Request, Response>
    : never;
};

export function methodCodecs<Service extends ServiceDefinition>({
  fullName,
  methods,
}: Service): MethodCodecs<Service> {
  const codecs = Object.entries(methods).map(([key, { name, requestType, responseType }]) => [
    key,
    {
      path: `/${fullName}/${name}`,
      encodeRequest: (request: never) => requestType.encode(request).finish(),
      decodeResponse: (bytes: Uint8Array) => responseType.decode(bytes),
    },
  ]);
  return Object.fromEntries(codecs);
}
