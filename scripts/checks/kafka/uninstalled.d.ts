/** Only `check-kafka.ts` installs this package, and checks the sample against its declarations. */
declare module "@aws-sdk/client-s3";
